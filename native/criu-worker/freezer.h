/*
 * Gives CRIU access to the cgroup in which a process tree is frozen. The cgroup's normal path does not work
 * inside a sandbox (the namespaces of a migrated process), where /sys is read-only. CRIU uses
 * /proc/self/fd/FREEZER instead.
 *
 * A tainted tree can take over its CRIU, which must therefore get no directory of the cgroup file system. A
 * listing into a page of a stalled homefs would hold the directory's kernel lock, and block the agent. Such a
 * CRIU gets a substitute: a private tmpfs with only the three files that CRIU uses.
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

/* Creates the substitute for FREEZER, with an empty list of threads. Needs CAP_SYS_ADMIN. Exits on failure.
 */
void create_freezer_substitute(void);

/*
 * Call in the process that will execute CRIU. Keeps FREEZER open across execve(2), or puts the substitute in
 * its place if there is one. Exits on failure.
 */
void inherit_freezer(void);

/*
 * Lists the threads of the cgroup and of its descendants in the substitute, if there is one. Call once, while
 * the cgroup is frozen. Returns false after fail().
 */
bool fill_freezer_substitute(void);

/*
 * Calls `visit` for each thread that CRIU attaches to: those in the directory `cgroup` and in its
 * descendants, including orphans that CRIU does not dump. Stops when `visit` returns false. Returns false
 * after fail().
 */
bool for_each_frozen_thread(const char *cgroup, bool (*visit)(pid_t tid));
