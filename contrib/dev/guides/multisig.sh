# The commands of multisig.md. descriptorprocesspsbt stands in for the two outside signers, and a keylessd that is no member for
# bitcoind, unless KEYLESS_WALLET_BITCOIND is set.
# shellcheck source=contrib/dev/guides/common.bash
. "$(dirname "$0")/common.bash"

# The master keys of BIP32's first two test vectors.
declare -A public=(
    [hardware]='[3442193e]tpubD6NzVbkrYhZ4XgiXtGrdW5XDAPFCL9h7we1vwNCpn8tGbBcgfVYjXyhWo4E1xkh56hjod1RhGjxbaTLV3X4FyWuejifB9jusQ46QzG87VKp'
    [spare]='[bd16bee5]tpubD6NzVbkrYhZ4XJDrzRvuxHEyQaPd1mwwdDofEJwekX18tAdsqeKfxss79AJzg1431FybXg5rfpTrJF4iAhyR7RubberdzEQXiRmXGADH2eA'
) private=(
    [hardware]=tprv8ZgxMBicQKsPeDgjzdC36fs6bMjGApWDNLR9erAXMs5skhMv36j9MV5ecvfavji5khqjWaWSFhN3YcCUUdiKH6isR4Pwy3U5y5egddBr16m
    [spare]=tprv8ZgxMBicQKsPdqC56nGKYsarqYsgrSm33vCswnuMLFCk3gP7DFW5nPFExzSe7FGAzkbAFrxtXoQEe8vaX471tU3dsUUC7PNpYLGuzb2agmj
)
members=(alice bob carol)

# The guide's bitcoin-cli reaches the node "core", whichever member runs the block.
mkdir bin
printf '#!/bin/sh\nHOME=%s exec keyless-cli "$@"\n' "$work/core" >bin/bitcoin-cli
chmod +x bin/bitcoin-cli
PATH=$work/bin:$PATH

# signs KEY FILE: prints the PSBT with the signature of an outside key.
signs() {
    local descriptor
    descriptor=$(cut -d '#' -f 1 multisig.txt)
    get core .psbt descriptorprocesspsbt "$(cat "$2")" "[\"${descriptor/"${public[$1]}"/${private[$1]}}\"]"
}
has() { eventually holds core "$1" -rpcwallet=multisig getbalance; }

for member in "${members[@]}"; do new_member "$member"; done
introduce "${members[@]}"
cli alice createwallet vault
for member in "${members[@]}"; do eventually has_wallet "$member"; done
printf '%s\n' regtest=1 '[regtest]' listen=0 connect=127.0.0.1:20011 fallbackfee=0.0002 allowkeyimport=1 | configure core
on core "${KEYLESS_WALLET_BITCOIND:-keylessd}" -daemonwait

on alice run multisig sortedmulti '<quorum key>' "$(on alice run multisig listdescriptors)" \
    '<hardware key>' "${public[hardware]}" '<spare key>' "${public[spare]}"
for member in "${members[@]}"; do on "$member" run multisig setsigningpolicy; done
for member in alice bob; do cli $member backupwallet "$work/$member.bak"; done
cli alice faucet "$(run multisig getnewaddress | tail -n 1)" 10
has '. == 10'
synced
eventually is_ready alice 3

# The limit of 1 BTC counts the payment, and not the change.
refuses limit on alice run multisig walletcreatefundedpsbt '<address>' $stranger 0.1 1.1
for member in bob carol; do holds $member '.change > 8.89' testsigningpolicy "$(cat draft.psbt)"; done
on alice run multisig walletcreatefundedpsbt '<address>' $stranger
signs hardware quorum.psbt >signed.psbt
run multisig sendrawtransaction
mine core
has '. > 9.89 and . < 9.9'

for member in "${members[@]}"; do stop "$member"; done
run multisig sendall '<address>' $stranger

# A backup and a paper replace the hardware key. The sheet alone has the descriptor too.
keyless-recover --paper sheet.txt bob.bak >words.txt
prints "$(cat multisig.txt)" keyless-recover sheet.txt
keyless-recover --export-keys keys.json --extra-addresses 0 alice.bak sheet.txt words.txt
cli core -named createwallet wallet_name=recovered blank=true
holds core 'all(.success)' -rpcwallet=recovered importdescriptors "$(jq 'map(select(.desc | startswith("wsh")) | .range = 5)' keys.json)"
run multisig rpcwallet=recovered
holds core '.[0].allowed' testmempoolaccept "[$(cli core finalizepsbt "$(signs spare quorum.psbt)" | jq .hex)]"

signs hardware sweep.psbt >hardware.psbt
signs spare hardware.psbt >signed.psbt
run multisig sendrawtransaction
cli core generatetoaddress 1 $stranger
has '. == 0'
