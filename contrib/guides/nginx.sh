# The nginx configuration of access.md carries the console's pages and its WebSocket.
# shellcheck source=contrib/guides/common.bash
. "$(dirname "$0")/common.bash"

command -v nginx >/dev/null || fail "nginx is missing. Install Debian's package nginx."
new_certificate
block access ui=1 | configure node
start node
{
    echo "user root; pid $work/nginx.pid; events {} http { access_log off;"
    for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $work/$kind;"; done
    block access limit_req_zone
    echo '}'
} >nginx.conf
# A worker process could not change its user in this namespace.
nginx -e stderr -c "$work/nginx.conf" -g 'master_process off;'

browse() { curl --silent --cacert etc/keyless/fullchain.pem --resolve treasury.example.com:443:127.0.0.1 -b jar -c jar "$@"; }
prints '200 https://treasury.example.com/' browse --location --output page --write-out '%{http_code} %{url_effective}' "$(cli node -ui)"
prints 'Log out' browse https://treasury.example.com/
# curl waits on the open socket until its time is up.
handshake=$(browse --include --max-time 2 --header 'Connection: Upgrade' --header 'Upgrade: websocket' \
    --header 'Origin: https://treasury.example.com' --header 'Sec-WebSocket-Version: 13' \
    --header "Sec-WebSocket-Key: $(openssl rand -base64 16)" --user "$(cat node/.bitcoin/.cookie)" https://treasury.example.com/ws || true)
prints '101 Switching Protocols' echo "$handshake"
