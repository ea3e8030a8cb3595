/*
 * Gives CRIU access to the cgroup in which a process tree is frozen. The cgroup's normal path does not work
 * inside a sandbox (the namespaces of a migrated process), where /sys is read-only. CRIU uses
 * /proc/self/fd/FREEZER instead.
 */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

enum { FREEZER = 3000 }; /* must match SANDBOX_FREEZER_PATH in agent/platform/criu/worker.ts */

/*
 * Opens `cgroup` as the descriptor FREEZER. The descriptor is a detached mount, so that ".." does not lead
 * from the sandbox to this node's files. Exits on failure.
 */
void open_freezer(const char *cgroup);

/*
 * Calls `visit` for each thread that CRIU attaches to: those in the directory `cgroup` and in its
 * descendants, including orphans that CRIU does not dump. Stops when `visit` returns false. Returns false
 * after fail().
 */
bool for_each_frozen_thread(const char *cgroup, bool (*visit)(pid_t tid));
