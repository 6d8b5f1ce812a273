# Most of the time to compile one of Core's files goes to its headers, so the files listed here are compiled in groups.
# Validation, scripts, the UTXO set, block storage and the mempool are in no group: a release build compiles them one by
# one, as Core does. Within a group, the files' private names must differ.

function(keyless_group target name)
  list(TRANSFORM ARGN PREPEND "${CMAKE_SOURCE_DIR}/src/")
  list(TRANSFORM ARGN APPEND ".cpp")
  set_target_properties(${target} PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
  set_source_files_properties(${ARGN} TARGET_DIRECTORY ${target} PROPERTIES UNITY_GROUP ${name})
endfunction()

keyless_group(bitcoin_node chain_rpc
  rpc/blockchain rpc/fees rpc/mempool rpc/server_util rpc/txoutproof rest)
keyless_group(bitcoin_node other_rpc
  rpc/external_signer rpc/mining rpc/net rpc/node rpc/output_script rpc/rawtransaction rpc/server rpc/signmessage)
keyless_group(bitcoin_node network
  addrdb addrman banman bip324 i2p mapport net netgroup node/connection_types node/eviction node/timeoffsets torcontrol)
keyless_group(bitcoin_node relay
  blockencodings headerssync net_processing node/txdownloadman_impl node/txorphanage node/txreconciliation
  private_broadcast txrequest)
keyless_group(bitcoin_node startup
  httprpc httpserver init node/abort node/context node/interface_ui node/interfaces node/kernel_notifications
  node/warnings noui)
keyless_group(bitcoin_node options
  node/blockmanager_args node/caches node/chainstatemanager_args node/coins_view_args node/database_args node/mempool_args
  node/mempool_persist_args node/mining_args node/peerman_args policy/fees/block_policy_estimator_args)
keyless_group(bitcoin_node policy
  node/coin node/mempool_persist node/miner node/mini_miner node/psbt node/transaction policy/ephemeral_policy
  policy/fees/block_policy_estimator policy/packages policy/rbf policy/settings policy/truc_policy)
keyless_group(bitcoin_node indexes
  blockfilter index/base index/blockfilterindex index/txindex index/txospenderindex)
keyless_group(bitcoin_common settings
  chainparamsbase common/args common/config common/interfaces common/license_info common/messages
  common/settings common/system common/url)
keyless_group(bitcoin_common addresses
  common/bloom common/netif common/pcp net_permissions net_types netaddress netbase protocol)
keyless_group(bitcoin_common encodings
  addresstype base58 bech32 common/signmessage core_io key_io outputtype rpc/rawtransaction_util rpc/request rpc/util)
keyless_group(bitcoin_common signing
  external_signer psbt script/descriptor script/miniscript script/parsing script/sign script/signingprovider)
