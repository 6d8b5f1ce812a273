# shellcheck shell=bash
# Sourced by contrib/package after env.sh: a build whose programs do not depend on the folders of the machine that makes them.
# Compilers write the paths of sources into panic messages and assertions, so each folder gets a fixed name.

# Objects that another script compiled without these flags must not get in.
export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/package CARGO_INCREMENTAL=0
export KEYLESS_NATIVE_DIR=$CARGO_TARGET_DIR/native
unset KEYLESS_CORE_BUILD CPPFLAGS LDFLAGS

# Unpacks the libraries, so that their folder exists. Its name differs between mirrors of crates.io.
(cd "${keyless_root:?}" && cargo fetch --locked --quiet --target "$(rustc --print host-tuple)")

# Where several prefixes match, the last one counts.
prefix_maps=("$keyless_root=/keyless" "$CARGO_TARGET_DIR=/target")
for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do prefix_maps+=("$registry=/crates"); done
# With the component rust-src installed, rustc names the local copy of the standard library.
prefix_maps+=("$(rustc --print sysroot)/lib/rustlib/src/rust=/rustc/$(rustc -vV | sed -n 's/^commit-hash: //p')")

CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f'; echo "${prefix_maps[*]/#/--remap-path-prefix=}")
CFLAGS=$(printf -- '-ffile-prefix-map=%q ' "${prefix_maps[@]}")
export CARGO_ENCODED_RUSTFLAGS CFLAGS CXXFLAGS=$CFLAGS CC_SHELL_ESCAPED_FLAGS=1
# Bitcoin Core would otherwise report the commit of any repository around its sources.
export BITCOIN_GENBUILD_NO_GIT=1
