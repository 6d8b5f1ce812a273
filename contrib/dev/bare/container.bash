# Sourced by contrib/dev/bare/layouts: one container in ./root, made of namespaces and chroot.
# `system` is the system whose /usr and /etc it gets. If that is empty, it gets this system's /usr, and the programs in `programs`.
checkout=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../..")

fail() {
    [ ! -f output ] || tail -n 20 output
    echo "error: $*" >&2
    exit 1
}

dockerfile() { sed -n "/^FROM .* AS bitcoind$/,/^FROM /s/^$1 //p" "$checkout/contrib/Dockerfile"; }

# bind SOURCE TARGET [OPTION]: mounts a file or directory in the container.
bind() {
    if [ -d "$1" ]; then mkdir -p "root$2"; else install -D /dev/null "root$2"; fi
    mount --bind -o "${3:-rw}" "$1" "root$2"
}

# Makes ./root what `docker create` makes of the image $1, with the build arguments that the regtest guide gives for it.
create() {
    local command assignment
    command=$(grep -E -- "--target bitcoind .*-t $1 " "$checkout/node/docs/guides/regtest.md") || fail "the guide does not build $1"
    # The Dockerfile's substitutions are also the shell's.
    while read -r assignment; do
        eval "local $(grep -oP -- "--build-arg \K${assignment%%=*}=\S+" <<<"$command" || echo "$assignment")"
    done < <(dockerfile ARG)
    environment=()
    while read -r assignment; do
        eval "local $assignment; environment+=(\"$assignment\")"
    done < <(dockerfile ENV)
    environment+=(PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin)
    entrypoint=$(dockerfile ENTRYPOINT | tr -d '[]"')

    [ ! -d root ] || { umount --recursive root; rm -r --one-file-system root; }
    mkdir root
    mount --bind root root
    mkdir root/{etc,proc,home}
    install -d -m 700 root/root
    install -d -m 1777 root/tmp
    for path in "$system"/{usr,bin,sbin,lib,lib64}; do
        if [ -L "$path" ]; then cp -P "$path" root; elif [ -d "$path" ]; then bind "$path" "${path#"$system"}" ro; fi
    done
    for device in null urandom; do bind /dev/$device /dev/$device; done
    # The image's scripts go here. A file system of its own also honours set-user-ID if the temporary directory does not.
    mount -t tmpfs -o mode=755 tmpfs root/usr/local
    if [ -n "$system" ]; then
        cp -a "$system/etc" root
    else
        bind "${programs:?}" /opt/programs ro
        for file in passwd group; do grep '^root:' /etc/$file >root/etc/$file; done
    fi
    cp -r "$checkout/contrib/image" root/tmp
    PATH=/opt/programs:$PATH chroot root /tmp/image/setup "$HOME" "$BITCOIN_UID"
    user=0:0 added_groups='' confinement=()
}

# volume OWNER TARGET: mounts ./volume, which outlives the container.
volume() {
    [ -d volume ] || install -d -o "${1%:*}" -g "${1#*:}" volume
    bind volume "$2"
}

# Like `cap_drop: ALL`, for a container that starts as root. Arguments are further options of setpriv.
drop_capabilities() { confinement=(setpriv --bounding-set=-all --inh-caps=-all "$@"); }

# Like `docker run`: the entrypoint is process 1, with `user`, `added_groups` and `environment`. Replaces the calling shell.
enter() {
    exec unshare --pid --fork --kill-child --mount-proc="$PWD/root/proc" \
        chroot --userspec="$user" --groups="$added_groups" root "${confinement[@]}" env -i "${environment[@]}" "$entrypoint" "$@"
}

start() {
    enter "$@" >output 2>&1 &
    container=$!
    until node=$(grep -ls "^PPid:\s$container$" /proc/[0-9]*/status | cut -d/ -f3 || true); [ -n "$node" ]; do
        kill -0 "$container" || fail "the container ended at its start"
        sleep 0.05
    done
}

# run_as USER COMMAND...: like `docker exec --user`, and like a health check, this bypasses the entrypoint.
run_as() {
    nsenter --target "$node" --mount --pid chroot --userspec="$1" --groups= "$PWD/root" \
        "${confinement[@]}" env -i "${environment[@]}" "${@:2}"
}

# await_health USER COMMAND...
await_health() {
    local deadline=$((SECONDS + 120))
    until run_as "$@" >health 2>&1; do
        kill -0 "$container" || fail "the container ended before it was healthy"
        ((SECONDS < deadline)) || fail "the health check '${*:2}' still fails after 120 seconds: $(cat health)"
        sleep 0.1
    done
}

# Like `docker stop`.
stop() {
    kill -TERM "$node"
    wait "$container" || fail "the container ended with code $? after SIGTERM"
    grep -q 'Shutdown done' output || fail "the node did not shut down in order"
}
