# The shim, compiled with Core's own flags.

set(files
  addresses args blocks chain compact events filters flush index_repair life load log prune
  mempool peers position_repair private relay rpc rules unconfirmed descriptors satisfy solver wipe
  proofs
  regtest rpc_methods json rest_routes)
list(TRANSFORM files PREPEND "${KEYLESS_KERNEL_DIR}/shim/")
list(TRANSFORM files APPEND ".cpp")
add_library(keyless_shim STATIC EXCLUDE_FROM_ALL ${files})
target_include_directories(keyless_shim PRIVATE "${KEYLESS_KERNEL_DIR}" "${CMAKE_BINARY_DIR}/src" "${CMAKE_SOURCE_DIR}/src")
target_link_libraries(keyless_shim PRIVATE core_interface leveldb minisketch univalue secp256k1 Boost::headers)
# Each line above is one unit, in which private names must differ: index_repair and position_repair cannot share one.
set_target_properties(keyless_shim PROPERTIES
  UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 13 ARCHIVE_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/lib")
# Its macros must reach no other file.
set_source_files_properties("${KEYLESS_KERNEL_DIR}/shim/rest_routes.cpp" PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# One target for everything that build.rs links, because make would build several targets one after another.
add_custom_target(keyless_libraries)
add_dependencies(keyless_libraries keyless_shim ${KEYLESS_LIBRARIES})
