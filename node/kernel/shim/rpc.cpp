// Core's RPC table for the Rust side.
#include "proofs.h"
#include "state.h"

#include <rpc/protocol.h>
#include <rpc/request.h>
#include <rpc/server.h>

#include <algorithm>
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
    if (params.len == 0) {
        request.params = UniValue{UniValue::VARR};
    } else if (!request.params.read(Text(params))) {
        throw JSONRPCError(RPC_PARSE_ERROR, "Parse error");
    } else if (!request.params.isArray() && !request.params.isObject()) {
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

/** Hex and base64 need no escapes. Core writes any text that does. */
void AppendString(const std::string& text, Writer& out)
{
    const auto needs_escape{[](unsigned char byte) { return byte < 0x20 || byte == 0x7f || byte == '"' || byte == '\\'; }};
    if (std::ranges::any_of(text, needs_escape)) return out.raw(UniValue{text}.write());

    out.u8('"');
    out.raw(text);
    out.u8('"');
}

/** Appends the text of UniValue::write(), which copies each string byte by byte, and again at every level of nesting. */
void AppendJson(const UniValue& value, Writer& out)
{
    if (value.isStr()) return AppendString(value.getValStr(), out);
    if (value.isNum()) return out.raw(value.getValStr());
    if (!value.isObject() && !value.isArray()) return out.raw(value.write());

    out.u8(value.isObject() ? '{' : '[');
    for (size_t index{0}; index < value.size(); ++index) {
        if (index > 0) out.u8(',');
        if (value.isObject()) {
            AppendString(value.getKeys()[index], out);
            out.u8(':');
        }
        AppendJson(value[index], out);
    }
    out.u8(value.isObject() ? '}' : ']');
}

} // namespace

kl_buf kl_rpc(kl_in method, kl_in params, kl_in uri, kl_in user, kl_in peer, int version)
{
    return Answer([&](Writer& out) {
        const Call call{Call::Needs::STARTED};
        const UniValue result = Execute(method, params, uri, user, peer, version);
        out.field([&] { AppendJson(result, out); });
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
