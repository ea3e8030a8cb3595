/*
 * ETXTBSY across nodes, in the homefs file server on the home node. A kernel denies writes to a file that one
 * of its own processes executes. For each program that a guest executes, the server therefore keeps a holder
 * on the home node: an idle process that has made the file its /proc/PID/exe with prctl(2). The holder never
 * maps or runs the file.
 */
#pragma once
#include "base/privileges/privileges.h"

/*
 * Starts krg-busy, the helper that forks the holders. The helper has the server's credentials and
 * `capabilities`, plus CAP_CHECKPOINT_RESTORE. Call as root, before supervise_worker(). Returns false with
 * errno.
 */
bool start_busy_helper(const struct user *user, uint64_t capabilities);

int busy_helper_descriptor(void);

/*
 * Whether the server needs to know when a guest executes this open file. Excludes the distribution's
 * programs, which a package manager replaces by renaming, so that running them costs no round trip.
 */
bool is_guarded_program(int file);

/*
 * Denies all writes to a program until the descriptor `*hold` is closed. `*hold` is 0 if the file needs no
 * denial, as with a script, or if no more holders can start. Returns 0 or -errno, which is -ETXTBSY if the
 * file is open for writing.
 */
int deny_writes(int file, int *hold);

/*
 * Call after an operation has failed with ETXTBSY. Pauses and returns true if the operation should be tried
 * again. A remote kernel reports a close or an exit asynchronously, so the obstacle may be gone already.
 * `*attempts` starts at 0.
 */
bool await_busy_file(int *attempts);
