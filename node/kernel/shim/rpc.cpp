// Core's RPC table for the Rust side.
#include "json.h"
#include "proofs.h"
#include "state.h"

#include <rpc/protocol.h>
#include <rpc/request.h>
#include <rpc/server.h>

#include <any>
#include <string>

using namespace keyless;

namespace {

UniValue Execute(kl_in method, kl_in params, kl_in uri, kl_in user, kl_in peer, int version)
{
    JSONRPCRequest request;
    request.strMethod = Text(method);
    request.URI = Text(uri);
    request.authUser = Text(user);
    request.peerAddr = Text(peer);
    request.m_json_version = version ? JSONRPCVersion::V2 : JSONRPCVersion::V1_LEGACY;
    request.context = &TheState().node;
    request.params = DecodeJson(params);
    if (!request.params.isArray() && !request.params.isObject()) {
        throw JSONRPCError(RPC_INVALID_REQUEST, "Params must be an array or object");
    }
    if (request.strMethod == "keyless_checkproof") {
        return CheckProof(request.params[0].get_str(), request.params[1].get_str(), request.params[2].get_str());
    }
    if (request.strMethod != "loadtxoutset") return tableRPC.execute(request);

    const std::unique_lock no_walks{TheState().coins_db_mutex};
    UniValue result = tableRPC.execute(request);
    UpdateServices();
    return result;
}

} // namespace

kl_buf kl_rpc(kl_in method, kl_in params, kl_in uri, kl_in user, kl_in peer, int version)
{
    return Answer([&](Writer& out) {
        const Call call{Call::Needs::STARTED};
        out.text(Execute(method, params, uri, user, peer, version).write());
    });
}

kl_buf kl_rpc_commands()
{
    return Answer([&](Writer& out) {
        const Call call{Call::Needs::STARTED};
        const auto names{tableRPC.listCommands()};
        out.u32(static_cast<uint32_t>(names.size()));
        for (const std::string& name : names) out.text(name);
    });
}

kl_buf kl_rpc_warmup()
{
    return Answer([&](Writer& out) {
        std::string text;
        const bool warming{RPCIsInWarmup(&text)};
        out.boolean(warming);
        if (warming) out.text(text);
    });
}
