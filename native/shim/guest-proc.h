/* What /proc says about the body, and copies of its descriptors. */
#pragma once
#include "shim/plan.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* The effective user and group of `pid`. */
bool read_process_owner(uint32_t pid, uid_t *user, gid_t *group);

/* Whether the kernel lets a process with this effective user signal `pid`. */
bool may_user_signal(uid_t user, pid_t pid);

/* Whether `pid` descends from `ancestor`. */
bool is_descendant(uint32_t pid, uint32_t ancestor);

/* A copy of the descriptor by which any member of the body holds the socket `inode`; -1 if none does. */
int copy_guest_socket(const struct plan *plan, ino_t inode);

/* A copy of descriptor `number` of `pid`; -1 if there is none, or the number is negative. */
int copy_descriptor(uint32_t pid, int number);

/* The processes of the body as they are now, those born here too. */

struct thread {
    pid_t process, id;
};

/* Shows every thread of the body to `visit` until it says true. Returns whether it did. */
bool visit_threads(const struct plan *plan, bool (*visit)(void *context, const struct thread *thread),
                   void *context);

/* Writes to that file of each cgroup that the body's processes are in. */
void write_to_cgroups(const struct plan *plan, const char *file, const char *text);

/* Killed, and not waited for yet by whoever traces it. */
bool is_zombie(pid_t process);

/* By a signal, or by who traces it. */
bool is_stopped(pid_t process);
