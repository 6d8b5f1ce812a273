// Core's descriptor parser copies private keys into ordinary strings and vectors. The global `operator delete` is replaced so
// that those can be zeroed without a change to Core.
#include "wipe.h"

#include "keyless_shim.h"

#include <support/cleanse.h>

#include <malloc.h>

#include <cstdlib>
#include <new>

namespace {

//! More than the parser and key derivation use.
constexpr size_t WIPED_STACK_BYTES{256 * 1024};

thread_local unsigned t_wipe_scopes{0};

} // namespace

void operator delete(void* block) noexcept
{
    if (t_wipe_scopes > 0 && block) memory_cleanse(block, malloc_usable_size(block));
    std::free(block);
}

void operator delete(void* block, std::size_t) noexcept { operator delete(block); }

[[gnu::noinline]] void kl_wipe_stack()
{
    unsigned char stack[WIPED_STACK_BYTES];
    memory_cleanse(stack, sizeof(stack));
}

keyless::WipeScope::WipeScope() { ++t_wipe_scopes; }

keyless::WipeScope::~WipeScope()
{
    --t_wipe_scopes;
    kl_wipe_stack();
}
