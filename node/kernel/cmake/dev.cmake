# Cargo's dev profile: the same sources, compiled as fast as possible. Hashes, ciphers and libsecp256k1 stay optimized.

# Compiles all of a target's files that are in no group yet as one unit, except those named after the target.
function(keyless_group_rest target)
  get_target_property(files ${target} SOURCES)
  get_target_property(directory ${target} SOURCE_DIR)
  set_target_properties(${target} PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
  list(FILTER files INCLUDE REGEX "^[^$]*\\.(cpp|cc)$")
  foreach(file IN LISTS files)
    cmake_path(ABSOLUTE_PATH file BASE_DIRECTORY "${directory}" NORMALIZE)
    cmake_path(GET file STEM name)
    get_source_file_property(group "${file}" TARGET_DIRECTORY ${target} UNITY_GROUP)
    if(NOT group AND NOT name IN_LIST ARGN)
      set_source_files_properties("${file}" TARGET_DIRECTORY ${target} PROPERTIES UNITY_GROUP rest)
    endif()
  endforeach()
endfunction()

# The shim defines dummywallet's symbols, so that file needs an object of its own.
keyless_group_rest(bitcoin_node dummywallet)
keyless_group_rest(bitcoin_common)
keyless_group_rest(bitcoin_consensus)
keyless_group_rest(bitcoin_util)
keyless_group_rest(leveldb)
keyless_group_rest(univalue)

foreach(target bitcoin_node bitcoin_common bitcoin_consensus bitcoin_util bitcoin_clientversion leveldb minisketch univalue
    keyless_shim bitcoind bitcoin-cli bitcoin_cli)
  target_compile_options(${target} PRIVATE -O0 -w)
endforeach()
target_compile_options(secp256k1 PRIVATE -g0)
target_compile_options(secp256k1_precomputed PRIVATE -g0 -w)
