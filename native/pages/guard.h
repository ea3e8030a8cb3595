/* A process that shares the worker's descriptors and outlives it: if the worker ends while memory is
 * missing, the body is killed before the descriptors close, for it would find zeros then. */
#pragma once
#include <stdbool.h>

struct guard {
    volatile bool armed; /* somebody's memory is missing */
    volatile int cgroup; /* of the body, which both have open; below 0: not known yet */
};

/* Forks: the caller goes on as the worker, and what it returns is shared with the guardian. */
struct guard *guard_prepare(void);

/* Remembers the cgroup, which must be there. */
void guard_set_cgroup(struct guard *guard, const char *cgroup);
