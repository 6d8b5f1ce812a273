# A Prometheus server with the configuration of monitoring.md and the shipped rules watches three quorums on a private signet.
# One stays healthy, one loses a share, and one has a dead webhook and a member that falls behind. The faults start together,
# because the rules wait for up to 10 minutes.
# shellcheck source=contrib/dev/guides/common.bash
. "$(dirname "$0")/common.bash"

command -v prometheus >/dev/null ||
    fail "prometheus is not in PATH. On Debian, run: apt-get download prometheus && dpkg-deb -x prometheus_*.deb DIR. It is in DIR/usr/bin."

healthy=(alice bob carol) lossy=(dave erin frank) lagging=(grace heidi ivan)
declare -A rpc_port
say() { echo "== $SECONDS s: $*"; }

credentials=$(run access 'openssl rand' user=ann user=prometheus)
mkdir etc/prometheus
sed -n 's/^password: //p' <<<"$credentials" >etc/prometheus/keyless-password

# new_signet_member MEMBER [LINE...]. The challenge is OP_TRUE, so a block needs only its proof of work.
new_signet_member() {
    last_port=$((last_port + 10))
    rpc_port[$1]=$last_port
    mkdir -p "$1/wallet-volume"
    {
        printf '%s\n' signet=1 '[signet]' signetchallenge=51 "rpcport=$last_port" "bind=127.0.0.1:$((last_port + 1))" \
            "walletdir=$work/$1/wallet-volume" keypool=5 dnsseed=0 listenonion=0 natpmp=0 cosignerdiscovery=static "${@:2}"
        [ "$1" = alice ] || echo addnode=127.0.0.1:20011
        block monitoring rpcwhitelistdefault 'rpcauth=prometheus:…' "$(grep ^rpcauth= <<<"$credentials")"
    } | configure "$1"
    start "$1"
    cli "$1" setupcosigner "$1" "127.0.0.1:$((last_port + 2))"
}

# mine_signet COUNT ADDRESS
mine_signet() { holds alice "length == $1" -rpcclienttimeout=0 generatetoaddress "$1" "$2" 2000000000; }
at_height() { holds "$1" ". == $2" getblockcount; }

# The policy of signet-mining.md has no max_tip_age, so only the comparison of heights can make a member unready.
# Without its max_amount it signs messages, which need no mature coin.
new_signet_quorum() {
    local member
    introduce "$@"
    cli "$1" createwallet vault
    for member in "$@"; do
        eventually has_wallet "$member"
        on "$member" run signet-mining setsigningpolicy ', "max_amount": 0' ''
        cli "$member" backupwallet "$work/mnt/usb/keyless/$member.bak"
        holds "$member" .valid verifysharebackup "$work/mnt/usb/keyless/$member.bak"
    done
    for member in "$@"; do eventually is_ready "$member" 3; done
}

signs() {
    local address signature
    address=$(cli "$1" getnewaddress '' legacy)
    signature=$(cli "$1" signmessage "$address" hello)
    holds "$1" . verifymessage "$address" "$signature" hello
}

# receive_webhooks PORT
receive_webhooks() { python3 "$root/contrib/dev/bare/receiver.py" "$1" etc/keyless/{fullchain,privkey}.pem >"events-$1" 2>/dev/null & }
ready_status() { curl --silent --output /dev/null --write-out '%{http_code}' "http://127.0.0.1:${rpc_port[$1]}/ready"; }

# query EXPRESSION FILTER: prints the jq filter of each series, sorted, on one line.
query() {
    curl --silent --fail --data-urlencode "query=$1" http://127.0.0.1:9090/api/v1/query | jq -r "[.data.result[] | $2] | sort | join(\" \")"
}
# is EXPRESSION VALUE
is() { [ "$(query "$1" '.value[1]')" = "$2" ]; }
of() { echo "instance=\"127.0.0.1:${rpc_port[$1]}\""; }
alert_name='.metric | .alertname + (if .type then ":" + .type else "" end)'

# await_alerts SECONDS MEMBER [ALERT...]: waits until exactly these alerts fire for the member.
await_alerts() {
    local deadline=$((SECONDS + $1)) firing
    until firing=$(query "ALERTS{alertstate=\"firing\", $(of "$2")}" "$alert_name"); [ "$firing" = "${*:3}" ]; do
        [ $SECONDS -lt $deadline ] || fail "$2 has the alerts '$firing' instead of '${*:3}'"
        sleep 3
    done
    say "$2 has ${firing:-no alert}"
}

# has_only_had MEMBER [ALERT...]: exactly these alerts have ever fired for the member.
has_only_had() {
    local fired
    fired=$(query "count_over_time(ALERTS{alertstate=\"firing\", $(of "$1")}[1h])" "$alert_name")
    [ "$fired" = "${*:2}" ] || fail "$1 has had the alerts '$fired' instead of '${*:2}'"
}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=hooks -addext subjectAltName=IP:127.0.0.1 \
    -out etc/keyless/fullchain.pem -keyout etc/keyless/privkey.pem
receive_webhooks 8441
for member in "${healthy[@]}" "${lossy[@]}" "${lagging[@]}"; do
    case $member in
    alice) new_signet_member "$member" webhook=https://127.0.0.1:8441/ "webhookcafile=$work/etc/keyless/fullchain.pem" ;;
    grace) new_signet_member "$member" webhook=https://127.0.0.1:8442/ "webhookcafile=$work/etc/keyless/fullchain.pem" ;;
    *) new_signet_member "$member" ;;
    esac
done
mine_signet 1 tb1qw508d6qejxtdg4y5r3zarvary0c5xw7kxpjzsx
for member in "${!rpc_port[@]}"; do eventually at_height "$member" 1; done

say "nothing receives grace's webhook, which has a deposit to report"
new_signet_quorum "${lagging[@]}"
mine_signet 1 "$(cli grace getnewaddress)"
new_signet_quorum "${lossy[@]}"
new_signet_quorum "${healthy[@]}"
signs alice
for member in "${!rpc_port[@]}"; do eventually at_height "$member" 2; done

# Debian's prometheus.yml has these intervals too.
echo 'global: {scrape_interval: 15s, evaluation_interval: 15s}' >prometheus.yml
targets=$(printf '"127.0.0.1:%s", ' "${rpc_port[@]}")
block monitoring scrape_configs '"127.0.0.1:38332"' "${targets%, }" >>prometheus.yml
cp "$root/contrib/keyless-alerts.yml" .
prometheus --config.file=prometheus.yml --storage.tsdb.path=tsdb --web.listen-address=127.0.0.1:9090 --log.level=warn &
eventually is 'count(keyless_members_ready == 3)' 9

say "frank starts with an empty wallet volume"
stop frank
find frank/wallet-volume -mindepth 1 -delete
start frank
for member in dave erin; do await_alerts 90 $member KeylessWarning:member_without_share; done

say "ivan falls seven blocks behind"
cli ivan setnetworkactive false
mine_signet 7 "$(cli alice getnewaddress)"
for member in grace heidi; do eventually at_height $member 9; done
at_height ivan 2
for member in "${lagging[@]}"; do
    eventually holds "$member" '.health | .ready == 2 and .can_lose == 0' getquoruminfo
    cli "$member" -quorum | tee verdict || true
    grep -Eq 'ivan .* refuses' verdict
done
grep -q '2 ready: the others can sign, this node cannot' verdict
grep -q "check this node's Bitcoin peers" verdict
prints 503 ready_status ivan
for member in grace heidi; do prints 200 ready_status $member; done
for member in dave grace; do signs $member; done

for member in grace heidi; do await_alerts 400 $member KeylessMemberNotReady; done
await_alerts 60 ivan KeylessCannotSign KeylessMemberNotReady
for member in dave erin; do await_alerts 60 $member KeylessMemberNotReady KeylessWarning:member_without_share; done
await_alerts 60 frank KeylessNoWallet

say "ivan catches up"
cli ivan setnetworkactive true
cli ivan addnode 127.0.0.1:20011 onetry
for member in ivan heidi; do await_alerts 120 $member; done
prints 200 ready_status ivan

await_alerts 330 grace KeylessWebhookFails
holds grace 'any(.warnings[]; contains("127.0.0.1:8442 has had an undelivered event"))' getnetworkinfo

say "grace's receiver returns, and a restart ends the pause between attempts"
receive_webhooks 8442
stop grace
start grace
eventually grep -q deposit.confirmed events-8442
eventually is "keyless_webhook_lag_seconds{$(of grace)}" 0
await_alerts 60 grace

say "the healthy quorum was scraped throughout, and has had no alert"
signs bob
grep -q deposit.confirmed events-8441
for member in "${healthy[@]}"; do
    is "min_over_time(up{$(of "$member")}[1h])" 1
    has_only_had "$member"
done
has_only_had heidi KeylessMemberNotReady
