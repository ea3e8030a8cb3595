/*
 * The guard of `krg-pages fetch`: a parent process that shares the worker's descriptor table and outlives the
 * worker. Closing a userfaultfd would make missing pages read as zeros. If the worker exits while pages are
 * missing, the guard therefore kills the guest (the restored process tree) before the descriptors close.
 */
#pragma once
#include <stdbool.h>

struct guard {
    volatile bool armed; /* the guest still lacks pages */
    /*
     * The files cgroup.kill and cgroup.events of the guest; negative: not known yet. The files are open,
     * because a later attempt to migrate the same guest here creates a new cgroup with the same name.
     */
    volatile int kill_file, events_file;
};

/* Returns a struct in memory that the guard and the worker will share. Call as root. */
struct guard *guard_prepare(void);

/*
 * Forks, and returns only in the child, which becomes the worker. The parent becomes the guard. Call after
 * dropping root, because the worker can change the guard's descriptors. Returns false after fail().
 */
bool guard_start(struct guard *guard);

/* Opens the files of the guest's cgroup, which must already exist. Returns false after fail(). */
bool guard_set_cgroup(struct guard *guard, const char *cgroup);
