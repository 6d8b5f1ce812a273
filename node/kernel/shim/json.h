// JSON on the way into and out of Core's handlers.
#ifndef KEYLESS_JSON_H
#define KEYLESS_JSON_H

#include "keyless_shim.h"

#include <univalue.h>

namespace keyless {

/** Builds the value that `src/json.rs` has encoded. */
UniValue DecodeJson(kl_in encoded);

} // namespace keyless

#endif // KEYLESS_JSON_H
