# Cargo's dev profile: the same sources, compiled as fast as possible. Hashes, ciphers and libsecp256k1 stay optimized.

# Compiles a target as one unit, except where names would clash or a program would not link. The groups after SECOND
# form a second unit, and each file after ALONE keeps an object of its own.
function(keyless_merge target)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "SECOND;ALONE")
  get_target_property(files ${target} SOURCES)
  get_target_property(directory ${target} SOURCE_DIR)
  set_target_properties(${target} PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
  list(FILTER files INCLUDE REGEX "^[^$]*\\.(cpp|cc)$")
  foreach(file IN LISTS files)
    cmake_path(ABSOLUTE_PATH file BASE_DIRECTORY "${directory}" NORMALIZE)
    cmake_path(GET file STEM name)
    get_source_file_property(group "${file}" TARGET_DIRECTORY ${target} UNITY_GROUP)
    if(group IN_LIST arg_SECOND)
      set_source_files_properties("${file}" TARGET_DIRECTORY ${target} PROPERTIES UNITY_GROUP second)
    elseif(NOT name IN_LIST arg_ALONE)
      set_source_files_properties("${file}" TARGET_DIRECTORY ${target} PROPERTIES UNITY_GROUP first)
    endif()
  endforeach()
endfunction()

# The shim defines dummywallet's symbols.
keyless_merge(bitcoin_node SECOND options chain_rpc other_rpc startup network indexes ALONE dummywallet)
# bitcoin-cli cannot link init/common.cpp.
keyless_merge(bitcoin_common SECOND signing ALONE common)
keyless_merge(bitcoin_consensus)
keyless_merge(bitcoin_util)
keyless_merge(leveldb)
# The shim defines the symbols of univalue_write.
keyless_merge(univalue ALONE univalue_write)

# -Og inlines the smallest functions, and so compiles as fast as -O0. The parameter makes GCC collect its own garbage less often.
foreach(target bitcoin_node bitcoin_common bitcoin_consensus bitcoin_util bitcoin_clientversion leveldb minisketch univalue
    keyless_shim bitcoind bitcoin-cli bitcoin_cli)
  target_compile_options(${target} PRIVATE -Og -w --param=ggc-min-heapsize=1000000)
endforeach()
# With little inlining, Core's hardening would guard many small functions.
target_compile_options(core_interface INTERFACE -fno-stack-protector -fcf-protection=none)
target_compile_options(secp256k1 PRIVATE -g0)
target_compile_options(secp256k1_precomputed PRIVATE -g0 -w)

add_library(keyless_strings STATIC EXCLUDE_FROM_ALL "${KEYLESS_KERNEL_DIR}/cmake/strings.cpp")
target_compile_options(keyless_strings PRIVATE -O2)
set_target_properties(keyless_strings PROPERTIES ARCHIVE_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/lib")
add_dependencies(keyless_shim keyless_strings)
