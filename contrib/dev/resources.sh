# shellcheck shell=bash
# Sourced by env.sh: fits a build to the machine's memory, and refuses one that cannot fit. Sizes are in MB.

# The largest compilers, those of RocksDB, Bitcoin Core and the wallet, each stay below this size.
job_mb=2500
# For Cargo and the system.
reserve_mb=1200

meminfo_mb() { awk -v field="$1:" '$1 == field { kib = $2 } END { printf "%d\n", kib * 1.024 / 1000 }' "${2:-}/proc/meminfo"; }

# Prints a field of /proc/meminfo, or the limit of a container or systemd slice if that is lower. Tests pass another root folder.
memory_mb() {
    local root=${2:-} mb group file bytes
    mb=$(meminfo_mb "$1" "$root")
    local files=("$root"/sys/fs/cgroup/{memory.max,memory/memory.limit_in_bytes})
    group=$(sed -n 's/^0:://p' "$root/proc/self/cgroup" 2>/dev/null) || true
    while [[ $group == /?* ]]; do
        files+=("$root/sys/fs/cgroup$group/memory.max")
        group=${group%/*}
    done

    for file in "${files[@]}"; do
        bytes=$(cat "$file" 2>/dev/null) || continue
        if [[ $bytes =~ ^[0-9]+$ ]] && ((bytes / 1000000 < mb)); then mb=$((bytes / 1000000)); fi
    done
    echo "$mb"
}

# Lowers Cargo's job limit to what the free memory holds, unless the user has set CARGO_BUILD_JOBS.
limit_jobs() {
    [ -z "${CARGO_BUILD_JOBS:-}" ] || return 0
    unset CARGO_BUILD_JOBS
    local free_mb jobs
    free_mb=$(memory_mb MemAvailable "${1:-}")
    jobs=$(((free_mb - reserve_mb) / job_mb))
    if ((jobs < $(nproc))); then export CARGO_BUILD_JOBS=$((jobs < 1 ? 1 : jobs)); fi
}

gigabytes() { echo "$(($1 / 1000)).$(($1 % 1000 / 100)) GB"; }

# Fails with a message unless one compiler fits in memory, and the build of the given size fits on the disk.
require_resources() {
    [ -z "${KEYLESS_SKIP_RESOURCE_CHECK:-}" ] || return 0
    local build_mb=$1 root=${2:-} anyway="To try anyway, set KEYLESS_SKIP_RESOURCE_CHECK=1."

    local total_mb=$(($(memory_mb MemTotal "$root") + $(meminfo_mb SwapTotal "$root")))
    if ((total_mb < job_mb + reserve_mb)); then
        echo "error: the build needs $(gigabytes $((job_mb + reserve_mb))) of memory, and this machine has $(gigabytes $total_mb) with its swap." >&2
        echo "Add swap, give Docker, WSL or the virtual machine more memory, or install a package. $anyway" >&2
        return 1
    fi

    mkdir -p "${CARGO_TARGET_DIR:?}"
    local free_mb built_mb
    free_mb=$(($(df --block-size=1000000 --output=avail "$CARGO_TARGET_DIR" | tail -n1)))
    ((free_mb < build_mb)) || return 0
    # What an earlier build of this profile has written needs no further space.
    built_mb=$({ du -sc --block-size=1000000 "${profile_dir:?}" "${KEYLESS_NATIVE_DIR:?}"/*/"${profile_dir##*/}" 2>/dev/null || true; } | tail -n1 | cut -f1)
    if ((free_mb + built_mb < build_mb)); then
        echo "error: the build needs $(gigabytes $((build_mb - built_mb))) of disk space in $CARGO_TARGET_DIR, and $(gigabytes "$free_mb") is free." >&2
        echo "Free some space, or set CARGO_TARGET_DIR to a folder on another disk. $anyway" >&2
        return 1
    fi
}
