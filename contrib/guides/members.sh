# The commands of changing-members.md, and those of networking.md that change the list of co-signers.
# shellcheck source=contrib/guides/common.bash
. "$(dirname "$0")/common.bash"

new_quorum
on alice run changing-members 'keyless-cli refreshshares'
eventually in_epoch carol 1

new_member dave
for member in alice bob carol; do
    on $member run changing-members '<setup code of dave>' '<setup code of dave>' "$(code dave)"
    cli dave addcosigner "$(code $member)"
done
eventually sees dave 3
on alice run changing-members 'resharequorum 3'
eventually holds dave '.threshold == 3 and (.members | length) == 4' getquoruminfo
pays dave

on bob run changing-members 'resharequorum 2'
eventually holds alice '.threshold == 2 and (.members | length) == 3' getquoruminfo
for member in alice bob carol; do on $member inline changing-members 'removecosigner dave'; done

on carol run changing-members 'keyless-cli deleteshare'
eventually holds alice '.members | length == 2' getquoruminfo
pays alice

new_node erin
on erin run networking decodesetupcode keyless1… "$(code bob)"
on erin run networking enumeratecosigners keyless1… "$(code bob)" '<peer ID>' "$(get bob .peerid getcosignerinfo)"
holds erin 'length == 0' enumeratecosigners
