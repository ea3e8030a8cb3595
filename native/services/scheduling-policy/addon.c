/*
 * A Node.js addon with which the agent calls sched_getscheduler(2), because /proc does not show the flag
 * SCHED_RESET_ON_FORK; see agent/platform/linux/proc/process-snapshot.ts.
 */
#include "base/agent/node-api.h"

#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

/* resetsOnFork(pid) returns whether a thread has the flag, and true if the thread does not exist. */
static napi_value resets_on_fork(napi_env environment, void *call) {
    napi_value argument, result = NULL;
    size_t count = 1;
    uint32_t pid;
    if (napi_get_cb_info(environment, call, &count, &argument, NULL, NULL) != 0 ||
        napi_get_value_uint32(environment, argument, &pid) != 0) {
        napi_throw_error(environment, NULL, "invalid arguments for krg-scheduling-policy");
        return NULL;
    }
    const long policy = syscall(SYS_sched_getscheduler, pid);
    napi_get_boolean(environment, policy < 0 || (policy & SCHED_RESET_ON_FORK) != 0, &result);
    return result;
}

/* The entry point of a Node-API addon. The module's export is the function itself. */
napi_value napi_register_module_v1(napi_env environment, napi_value exports) {
    napi_create_function(environment, "resetsOnFork", NAPI_AUTO_LENGTH, resets_on_fork, NULL, &exports);
    return exports;
}
