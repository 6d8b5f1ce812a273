# Sourced by the scripts in contrib: where builds and tools live. Either may be deleted at any time.
# A script that sets profile=dev first gets Cargo's dev profile in profile_dir and bin_dir, and any other the release profile.
[ "$(uname -s)" = Linux ] || { echo "error: Keyless runs only on Linux. On $(uname -s), use a Linux virtual machine." >&2; exit 1; }
command -v cargo >/dev/null || { [ -f "$HOME/.cargo/env" ] && . "$HOME/.cargo/env"; } || true
keyless_root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# By default the scripts share their build with plain cargo.
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-${KEYLESS_CACHE:-$keyless_root}/target}")
export CARGO_TARGET_DIR KEYLESS_CACHE=${KEYLESS_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/keyless}
mkdir -p "$KEYLESS_CACHE"
profile_dir=$CARGO_TARGET_DIR/release
[ "${profile:-}" != dev ] || profile_dir=$CARGO_TARGET_DIR/debug
# KEYLESS_BIN names a folder with ready binaries, to use without building.
[ -z "${KEYLESS_BIN:-}" ] || KEYLESS_BIN=$(realpath -m "$KEYLESS_BIN")
bin_dir=${KEYLESS_BIN:-$profile_dir}
# RocksDB and Bitcoin Core are compiled below this folder: see tss-wallet/build-check.
export KEYLESS_NATIVE_DIR=${KEYLESS_NATIVE_DIR:-$CARGO_TARGET_DIR/native}
native_dir() { echo "$KEYLESS_NATIVE_DIR/$(rustc --print host-tuple)/${profile_dir##*/}/$1"; }
. "$keyless_root/contrib/dev/resources.sh"
limit_jobs
