/*
 * krg-core-blocker.node is a Node.js addon that makes the process non-dumpable when it is loaded. Node.js has
 * no function for prctl(2). See proto/core-dumps.ts.
 */
#include "base/agent/node-api.h"

#include <sys/prctl.h>

napi_value napi_register_module_v1(napi_env environment, napi_value exports) {
    if (prctl(PR_SET_DUMPABLE, 0) != 0) napi_throw_error(environment, NULL, "cannot disable core dumps");
    return exports;
}
