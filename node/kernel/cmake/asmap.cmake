# Embeds Core's map of autonomous systems, for -asmap=1 and exportasmap. WITH_EMBEDDED_ASMAP would generate a header with
# 1.5 million initializers, compiled by each file that uses it. This header has the same interface, and the assembler reads the data.

set(asmap_file "${KEYLESS_KERNEL_DIR}/data/ip_asn.dat")
file(SIZE "${asmap_file}" asmap_bytes)

file(CONFIGURE OUTPUT "${CMAKE_BINARY_DIR}/src/node/data/ip_asn.dat.h" @ONLY CONTENT [=[
#pragma once
#include <cstddef>
#include <span>
extern "C" const std::byte keyless_asmap[@asmap_bytes@];
namespace node::data {
inline constexpr std::span<const std::byte, @asmap_bytes@> ip_asn{keyless_asmap};
}
]=])

file(CONFIGURE OUTPUT "${CMAKE_BINARY_DIR}/keyless_asmap.cpp" @ONLY CONTENT [=[
asm(R"(
.pushsection .rodata
.balign 64
.global keyless_asmap
.hidden keyless_asmap
keyless_asmap:
.incbin "@asmap_file@"
.popsection
)");
]=])

target_sources(bitcoin_node PRIVATE "${CMAKE_BINARY_DIR}/keyless_asmap.cpp")
target_compile_definitions(bitcoin_node PRIVATE ENABLE_EMBEDDED_ASMAP=1)
