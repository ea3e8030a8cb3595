/*
 * The guard of `krg-pages fetch`: a parent process that shares the worker's descriptor table and outlives the
 * worker. Closing a userfaultfd would make missing pages read as zeros. If the worker exits while pages are
 * missing, the guard therefore kills the guest (the restored process tree) before the descriptors close.
 */
#pragma once
#include <stdbool.h>

struct guard {
    volatile bool armed; /* the guest still lacks pages */
    volatile int cgroup; /* descriptor of the guest's cgroup; negative: not known yet */
};

/*
 * Forks, and returns only in the child, which becomes the worker. The parent becomes the guard. The returned
 * struct is in memory that both processes share.
 */
struct guard *guard_prepare(void);

/* Opens the guest's cgroup directory, which must already exist. */
void guard_set_cgroup(struct guard *guard, const char *cgroup);
