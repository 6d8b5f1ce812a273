# The commands of proofs.md, under policies that sign messages and no payment.
# shellcheck source=contrib/dev/guides/common.bash
. "$(dirname "$0")/common.bash"

new_quorum
for member in alice bob carol; do
    cli $member setsigningpolicy '{"messages": true, "rules": [{"name": "all", "action": "sign"}],
        "limits": [{"amount": 0.00000001, "seconds": 86400}]}'
done
new_node auditor
synced
address=$(cli alice getnewaddress)
verdict_is() { on auditor run proofs verifymessageproof '<address>' "$address" "${@:2}" | jq -e "$1"; }

on alice run proofs 'club" | jq' '<address>' "$address"
verdict_is '.result == "valid" and .amount == null'
verdict_is '.result == "invalid"' 'Audit 7' 'Audit 8'

on alice run proofs listunspent '<address>' "$address"
verdict_is '.result == "valid" and .amount == 10'
