// Wiping the memory of C++ code that has seen a private key.
#ifndef KEYLESS_WIPE_H
#define KEYLESS_WIPE_H

namespace keyless {

/** While it lives, every block that this thread deletes is zeroed. At its end the stack below it is zeroed too. */
struct WipeScope {
    WipeScope();
    ~WipeScope();
    WipeScope(const WipeScope&) = delete;
    WipeScope& operator=(const WipeScope&) = delete;
};

} // namespace keyless

#endif // KEYLESS_WIPE_H
