/*
 * Inspects the guest (a migrated process tree) through /proc and its cgroups, and copies descriptors from its
 * processes. Used by the shim's monitor (monitor.h), the guest's parent on the remote node. The plan is the
 * agent's description of the guest (plan.h).
 */
#pragma once
#include "guests/shim/plan.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Reads the effective user and group of `pid`. Returns false if the process does not exist. */
bool read_process_owner(uint32_t pid, uid_t *user, gid_t *group);

/* Returns whether `pid` is `ancestor` or a descendant of `ancestor`. */
bool is_descendant(uint32_t pid, uint32_t ancestor);

/*
 * Duplicates the socket `inode` from any process listed in the plan that has the socket open. Returns -1 if
 * no process does.
 */
int copy_guest_socket(const struct plan *plan, ino_t inode);

/*
 * Returns whether the kernel shows `pid` as a member of the guest's cgroups, or as a descendant of the caller
 * or of the root that the caller watches (stand-in.h). A PID in the plan proves nothing, because the plan
 * repeats the claims of the source node.
 */
bool is_guest_process(const struct plan *plan, uint32_t pid);

/*
 * Duplicates descriptor `number` of process `pid`. Returns -1 on failure, if `number` is negative, or if the
 * process is not the guest's.
 */
int copy_descriptor(const struct plan *plan, uint32_t pid, int number);

/* A thread of the guest, identified by its PID and thread ID. */

struct thread {
    pid_t process, id;
};

/*
 * Calls `visit` for each current thread of the guest, including processes forked on this node, until `visit`
 * returns true. Returns whether any call returned true.
 */
bool visit_threads(const struct plan *plan, bool (*visit)(void *context, const struct thread *thread),
                   void *context);

/* Returns false if the guest's cgroups are empty. Needs no capability. */
bool has_guest_processes(const struct plan *plan);

/* Writes `text` to `file` in each of the guest's cgroups. */
void write_to_cgroups(const struct plan *plan, const char *file, const char *text);

/* Returns whether the process has died but has not been reaped, for example by its tracer. */
bool is_zombie(pid_t process);

/* Returns whether SIGKILL has been sent to the process. True from the moment at which kill(2) returns. */
bool is_killed(pid_t process);

/* Returns whether the process is stopped by a signal or by its tracer. */
bool is_stopped(pid_t process);
