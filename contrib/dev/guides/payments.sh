# The commands of stuck-payments.md, one-wallet.md, monitoring.md, pruning.md and importing-keys.md, on a quorum of three nodes.
# shellcheck source=contrib/dev/guides/common.bash
. "$(dirname "$0")/common.bash"

new_quorum
in_mempool() { holds "$1" "index(\"$2\")" getrawmempool; }

# Each step is taken by another member than the one before.
txid=$(cli alice -named sendtoaddress $stranger 1 fee_rate=2)
eventually in_mempool bob "$txid"
bumped=$(on bob inline stuck-payments 'keyless-cli -named bumpfee <txid> fee_rate=20' '<txid>' "$txid" | jq -r .txid)
eventually in_mempool alice "$bumped"
mine alice
eventually holds carol '.confirmations == 1' gettransaction "$bumped"

txid=$(cli carol -named sendtoaddress $stranger 1 fee_rate=2)
eventually in_mempool alice "$txid"
on alice inline stuck-payments 'keyless-cli -named cancelpayment <txid> fee_rate=20' '<txid>' "$txid"
mine alice
eventually holds bob '.confirmations < 0' gettransaction "$txid"

# A deposit, from the wallet of importing-keys.md on a node of its own.
new_node solo
on solo run importing-keys key=tprv
holds solo '.imported_keys | length == 1' getquoruminfo
imported=$(cli solo deriveaddresses "$(get solo '.imported_keys[0]' getquoruminfo)" 0 | jq -r '.[0]')
cli alice faucet "$imported" 3
eventually holds solo '. == 3' getbalance
on solo run importing-keys sendall
holds solo 'map(.address) | length == 1 and .[0] != "'"$imported"'"' listunspent 0
txid=$(cli solo -named sendtoaddress "$(cli bob getnewaddress)" 1 fee_rate=2)
eventually in_mempool bob "$txid"
on bob inline stuck-payments 'keyless-cli -named bumpdeposit <txid> fee_rate=20' '<txid>' "$txid"
holds bob '.descendantcount == 2' getmempoolentry "$txid"

prints Supplier on alice run one-wallet setlabel
eventually holds bob '.text == "Supplier" and (.confirmed | not)' getlabelinfo $stranger
on bob inline one-wallet 'confirmlabel <address> Supplier' '<address>' $stranger
holds bob .confirmed getlabelinfo $stranger
eventually holds carol '.labels == ["Supplier"]' getaddressinfo $stranger

cli carol unloadwallet vault false
on carol run pruning loadwallet
jq -e '.keylesswallet | index("vault")' carol/.bitcoin/regtest/settings.json

on alice run monitoring 'keyless-cli verifyauditlog'

# The alert rules read only series that the node exports. The counter of refusals may appear with the first one.
for member in bob carol; do cli $member setsigningpolicy '{"rules": []}'; done
if cli alice sendtoaddress $stranger 1; then fail "a payment passed a policy without rules"; fi
exports() {
    local metrics
    metrics=$(curl --silent --user "$(cat bob/.bitcoin/regtest/.cookie)" http://127.0.0.1:20020/metrics)
    grep -q "^${1}[ {]" <<<"$metrics"
}
# This quorum has no webhook.
mapfile -t alerted < <(grep -o 'keyless_[a-z_]*' "${root:?}/contrib/keyless-alerts.yml" | grep -v webhook | sort -u)
for series in "${alerted[@]}" 'keyless_decisions_total{decision="refuse"}'; do
    eventually exports "$series"
done
