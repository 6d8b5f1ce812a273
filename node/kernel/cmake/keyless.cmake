# Included into Core's own CMake project by build.rs.

set(KEYLESS_KERNEL_DIR "${CMAKE_CURRENT_LIST_DIR}/..")

# Core's targets exist only once all of its lists have been read.
cmake_language(DEFER DIRECTORY "${CMAKE_SOURCE_DIR}" CALL include "${KEYLESS_KERNEL_DIR}/cmake/groups.cmake")
cmake_language(DEFER DIRECTORY "${CMAKE_SOURCE_DIR}" CALL include "${KEYLESS_KERNEL_DIR}/cmake/shim.cmake")
if(KEYLESS_DEV_PROFILE)
  cmake_language(DEFER DIRECTORY "${CMAKE_SOURCE_DIR}" CALL include "${KEYLESS_KERNEL_DIR}/cmake/dev.cmake")
endif()
