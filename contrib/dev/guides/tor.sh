# A quorum over a private Tor network, with the configuration of networking.md. Each member has a host and a Tor of its own.
# shellcheck source=contrib/dev/guides/common.bash
. "$(dirname "$0")/common.bash"

command -v tor-gencert >/dev/null || fail "tor is missing. Install Debian's package tor."
patience_s=300
members=(alice bob carol)
mount -t tmpfs tmpfs /run
ip link add hub type bridge
ip address add 10.9.0.1/24 dev hub
ip link set hub up

# Three directory authorities and three further relays.
printf '%s\n' 'TestingTorNetwork 1' 'RunAsDaemon 1' 'NumCPUs 1' 'PathsNeededToBuildCircuits 0.67' 'VanguardsLiteEnabled 0' >network.torrc
touch empty.torrc
for n in 1 2 3 4 5 6; do
    mkdir -m 700 relay$n relay$n/keys
    printf '%s\n' "DataDirectory $work/relay$n" "Log notice file $work/relay$n/log" "Nickname relay$n" 'Address 10.9.0.1' \
        "ORPort 10.9.0.1:500$n" 'SocksPort 0' 'ExitRelay 0' 'AssumeReachable 1' >relay$n/torrc
    [ $n -le 3 ] || continue
    tor-gencert --create-identity-key --passphrase-fd 0 -a 10.9.0.1:700$n -i relay$n/keys/authority_identity_key \
        -s relay$n/keys/authority_signing_key -c relay$n/keys/authority_certificate <<<''
    tor --hush --defaults-torrc empty.torrc -f empty.torrc --list-fingerprint --DataDirectory "$work/relay$n" --ORPort 1
    echo "DirAuthority relay$n orport=500$n no-v2 v3ident=$(sed -n 's/^fingerprint //p' relay$n/keys/authority_certificate)" \
        "10.9.0.1:700$n $(cut -d' ' -f2 relay$n/fingerprint)" >>network.torrc
    printf '%s\n' "DirPort 10.9.0.1:700$n" 'AuthoritativeDirectory 1' 'V3AuthoritativeDirectory 1' 'ContactInfo none' \
        'TestingV3AuthInitialVotingInterval 20' 'TestingV3AuthInitialVoteDelay 4' 'TestingV3AuthInitialDistDelay 4' \
        'V3AuthVotingInterval 60' 'V3AuthVoteDelay 4' 'V3AuthDistDelay 4' \
        'TestingMinFastFlagThreshold 0' 'TestingDirAuthVoteGuard *' 'TestingDirAuthVoteHSDir *' >>relay$n/torrc
done
for n in 1 2 3 4 5 6; do tor --hush --defaults-torrc network.torrc -f relay$n/torrc; done
has_consensus() { [ "$(grep -c '^s .*HSDir.*Running' relay1/cached-consensus)" = 6 ]; }
eventually has_consensus
for n in 1 2 3 4 5 6; do eventually grep -q 'Bootstrapped 100' relay$n/log; done

# A member's commands run on its host. The hosts reach the relays, and not each other.
on() { HOME=$work/$1 ip netns exec "$1" bash -c '"$@"' - "${@:2}"; }
n=1
for member in "${members[@]}"; do
    n=$((n + 1))
    ip netns add "$member"
    ip link add "$member" type veth peer name eth0 netns "$member"
    ip link set "$member" master hub up
    bridge link set dev "$member" isolated on
    ip -n "$member" address add 10.9.0.$n/24 dev eth0
    for device in lo eth0; do ip -n "$member" link set $device up; done
    { echo regtest=1; echo fallbackfee=0.0002; block networking onlynet=onion '[signet]' '[regtest]'; } | configure "$member"
    block networking ControlPort /run/tor "$work/$member" >"$member/torrc"
    printf '%s\n' "DataDirectory $work/$member/tor" "Log notice file $work/$member/tor.log" >>"$member/torrc"
    on "$member" tor --hush --defaults-torrc network.torrc -f "$member/torrc"
done
for member in "${members[@]}"; do eventually grep -q 'Bootstrapped 100' "$member/tor.log"; done
echo "Tor is up after $SECONDS s"

has_onion() { holds "$1" 'any(.addresses[]; startswith("/onion3/"))' getcosignerinfo; }
over_tor() { holds "$1" 'map(select(.online and .link.type == "tor")) | length == 2' enumeratecosigners; }
for member in "${members[@]}"; do
    start "$member"
    eventually has_onion "$member"
    cli "$member" setupcosigner "$member"
done
introduce "${members[@]}"
for member in "${members[@]}"; do eventually over_tor "$member"; done
echo "The members are linked after $SECONDS s"

# Blocks travel over Tor too.
peer=$(get alice '.localaddresses[0] | "\(.address):\(.port)"' getnetworkinfo)
for member in bob carol; do cli $member addnode "$peer" add; cli $member addnode "$peer" onetry; done
eventually holds alice 'map(select(.network == "onion")) | length >= 2' getpeerinfo

time cli alice createwallet vault
for type in bech32 bech32m; do cli alice faucet "$(cli alice getnewaddress '' $type)" 5; done
for member in "${members[@]}"; do eventually holds "$member" '. == 10' getbalance; done
time cli bob sendtoaddress $stranger 7
time cli carol refreshshares
cli alice -quorum

# A member keeps its onion address across a restart.
before=$(code carol)
stop carol
start carol
eventually has_onion carol
[ "$(code carol)" = "$before" ] || fail "the setup code of carol has changed"
eventually over_tor carol
echo "carol is back after $SECONDS s"
stop bob
cli carol signmessage "$(cli carol getnewaddress '' legacy)" hello
