# The command of the systemd unit reports readiness from its main process, even if bitcoin.conf asks for a daemon.
# shellcheck source=contrib/dev/guides/common.bash
. "$(dirname "$0")/common.bash"

read -ra command < <(sed -n "s|/var/lib/keylessd|$work/service/.bitcoin|; s|^ExecStart=/usr/local/bin/||p" "$root/contrib/keylessd.service")

# Does what systemd does for Type=notify: accepts READY=1 only from the process that it started, and stops it with SIGTERM.
supervise() {
    python3 - "$@" <<'PYTHON'
import os, socket, struct, subprocess, sys

with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
    listener.bind("\0notify")
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
    listener.settimeout(30)
    node = subprocess.Popen(sys.argv[1:], env={**os.environ, "NOTIFY_SOCKET": "@notify"})
    message, [(_, _, credentials)], _, _ = listener.recvmsg(64, socket.CMSG_SPACE(12))
assert message.strip() == b"READY=1", message
assert struct.unpack("3i", credentials)[0] == node.pid, "the main process has forked"
node.terminate()
sys.exit(node.wait())
PYTHON
}

for line in daemon=1 daemonwait=1; do
    rm -rf service
    { echo $line; cat "$root/contrib/bitcoin.conf"; } | configure service
    supervise "${command[@]}"
done
