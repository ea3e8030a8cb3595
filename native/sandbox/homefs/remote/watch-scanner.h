/*
 * krg-watches, a helper of `krg-homefs remote`. FUSE does not report inotify_add_watch(2), so the helper
 * finds the guests' watches in /proc/PID/fdinfo. Reading those files needs CAP_SYS_PTRACE, which the endpoint
 * must not have. The helper's only input is the request to scan.
 */
#pragma once
#include "sandbox/homefs/common/protocol.h"

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* An inotify or fanotify watch on a FUSE file. The device may belong to another sandbox of the user. */
struct watch {
    struct node_handle file;
    uint32_t device; /* the minor number */
    uint32_t mask;
};

struct watch_list {
    const struct watch *watches; /* sorted by node ID; valid until the next scan */
    size_t count;
    long long cpu_us; /* the cost of the scan */
};

/*
 * Starts the helper, which inspects only the processes of `uid` and exits with the endpoint. Call as root,
 * before supervise_worker(). Returns false with errno.
 */
bool start_watch_scanner(uid_t uid);

int watch_scanner_descriptor(void);

/* Returns the current watches. For a single thread. */
struct watch_list scan_watches(void);
