# Setting up a quorum, an import and a reshare on signet, where operators must approve. No coins are needed.
# shellcheck source=contrib/dev/guides/common.bash
. "$(dirname "$0")/common.bash"

port=20000
for member in alice bob carol; do
    port=$((port + 1))
    printf '%s\n' signet=1 listen=0 allowkeyimport=1 '[signet]' connect=0 rpcport=$port | configure $member
    start $member
    cli $member setupcosigner $member 127.0.0.1:$((port + 100))
done
introduce alice bob carol
cli alice createwallet vault
for member in bob carol; do eventually has_wallet $member; done
settled 0 alice bob carol

is_asked() { holds "$1" 'length == 1' listpendingapprovals; }
# The call ends with an error, and its change goes on once the other operators have approved.
approved() {
    local member
    if "$@"; then fail "no approval was needed for: $*"; fi
    for member in bob carol; do
        eventually is_asked $member
        cli $member -approve <<<y
    done
    cli alice -progress
}

key=$(block importing-keys key=tprv | sed -n 's/^key=//p')
sum=$(get alice .checksum -stdin getdescriptorinfo <<<"wpkh($key/0/*)")
echo "[{\"desc\": \"wpkh($key/0/*)#$sum\", \"timestamp\": \"now\"}]" >request.json
imports() { on alice inline importing-keys 'keyless-cli -stdin importdescriptors < request.json' | jq -e '.[0].success'; }
approved imports
settled 1 alice bob carol
for member in alice bob carol; do holds $member '.imported_keys | length == 1' getquoruminfo; done

approved cli alice resharequorum 3 '["alice", "bob", "carol"]'
eventually holds carol '.threshold == 3' getquoruminfo
