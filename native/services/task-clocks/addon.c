/*
 * A Node.js addon with which the agent converts durations from the scheduler's task clocks to
 * CLOCK_MONOTONIC; see agent/platform/linux/task-clocks.ts. Node.js cannot read the necessary clocks.
 */
#include "base/agent/node-api.h"

#include <time.h>

static double read_clock_ms(clockid_t clock) {
    struct timespec now = {0};
    clock_gettime(clock, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

/* Returns the milliseconds that CLOCK_MONOTONIC has lost through NTP's adjustments and through suspends. */
static napi_value read_lag(napi_env environment, void *call) {
    napi_value result = NULL;
    double before_ms, lag_ms;
    (void)call;
    /* A preemption between the reads would count as lag. */
    do {
        before_ms = read_clock_ms(CLOCK_MONOTONIC);
        lag_ms = read_clock_ms(CLOCK_MONOTONIC_RAW) + read_clock_ms(CLOCK_BOOTTIME) - 2 * before_ms;
    } while (read_clock_ms(CLOCK_MONOTONIC) - before_ms > 1);
    napi_create_double(environment, lag_ms, &result);
    return result;
}

/* The entry point of a Node-API addon. The module's export is the function itself. */
napi_value napi_register_module_v1(napi_env environment, napi_value exports) {
    napi_create_function(environment, "readLag", NAPI_AUTO_LENGTH, read_lag, NULL, &exports);
    return exports;
}
