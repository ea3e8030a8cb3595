/*
 * krgrun's side of --queue. A waiting krgrun holds no connection, and sleeps until the agent sends SIGURG
 * (agent/scheduling/queue/queue-service.ts). Every other signal has its usual effect meanwhile.
 */
#include "commands/krgrun/krgrun.h"

#include <ctype.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum {
    MIN_RETRY_MS = 100,
    MAX_RETRY_MS = 30000,
    /* A queued job repeats its request this often, in case the agent has no record of the job. */
    QUEUED_RETRY_MS = 600000,
};

uint64_t parse_memory_size(const char *text) {
    static const char UNITS[] = "KMGT";
    char *unit;
    if (!isdigit((unsigned char)*text)) return 0;
    double bytes = strtod(text, &unit);
    const char *position = *unit == '\0' ? NULL : strchr(UNITS, toupper((unsigned char)*unit));
    if (position == NULL || (unit[1] != '\0' && strcmp(unit + 1, "B") != 0 && strcmp(unit + 1, "iB") != 0))
        return 0;
    bytes *= (double)(1ULL << 10 * (position - UNITS + 1));
    return bytes < 0x1p53 ? (uint64_t)bytes : 0;
}

void wait_in_queue(bool is_queued, uint64_t mask) {
    static long retry_ms = MIN_RETRY_MS;
    long wait_ms = is_queued ? QUEUED_RETRY_MS : retry_ms;
    retry_ms = is_queued ? MIN_RETRY_MS : 2 * retry_ms < MAX_RETRY_MS ? 2 * retry_ms : MAX_RETRY_MS;
    /* Jitter, so that thousands of jobs that were started together do not retry together. */
    wait_ms += wait_ms * (getpid() * 619L % 1000) / 1000;
    sigset_t wakeup;
    sigemptyset(&wakeup);
    sigaddset(&wakeup, SIGURG);
    change_signal_mask(mask | QUEUE_SIGNAL_MASK, SIG_SETMASK);
    prctl(PR_SET_NAME, "krgrun-queued"); /* QUEUED_COMM in the agent */
    sigtimedwait(&wakeup, NULL, &(struct timespec){wait_ms / 1000, wait_ms % 1000 * 1000000});
    prctl(PR_SET_NAME, "krgrun");
}
