/*
 * The shim's side of krg-stand-in, the process that has the PID of the guest's parent on the home node. With
 * a stand-in, CRIU and the guest's root are siblings of the shim, and the stand-in reports their state
 * changes. Without a stand-in, both are children of the shim. After the split, only the monitor calls these
 * functions.
 */
#pragma once
#include "lib/stand-in-protocol.h"
#include "shim/guest-signals.h"

#include <poll.h>
#include <stdbool.h>
#include <stdint.h>

struct stand_in_spec {
    const char *shim_program; /* the absolute path of krg-shim */
    const char *socket;       /* in a directory that only root can enter */
    pid_t pid;
    uid_t uid; /* the user who may signal the stand-in, or 0 */
};

/*
 * Continues the shim as a child of the stand-in, which is created if necessary. The calling process exits.
 * Returns true in the new shim, or false in the calling process if another process has the stand-in's PID.
 */
bool daemonize_under_stand_in(const struct stand_in_spec *spec, const struct shim_request *request,
                              int listener);

/* Call in a shim that the stand-in has executed. */
void adopt_stand_in(void);

/* Waits until the stand-in accepts the user's signals. */
void await_stand_in(void);

/* Returns the stand-in's PID, or 0 if the shim has never had a stand-in. */
pid_t stand_in_pid(void);

enum sibling { SIBLING_CRIU, SIBLING_ROOT, SIBLING_COUNT };

/*
 * Like clone3(2) with `flags`, for a process whose parent will be the guest's parent. `pid` is the process's
 * PID, or 0 for any PID.
 */
pid_t clone_sibling(enum sibling sibling, uint64_t flags, pid_t pid);

/* Takes over the pidfd of the root that CRIU has created. Unless `is_guest`, the root counts as exited. */
void watch_restored_root(pid_t root, int pidfd, bool is_guest);

/* Returns whether the root is being watched and has not exited. */
bool is_root_alive(void);

/* Kills the process, unless it has exited or is unknown. */
void kill_sibling(enum sibling sibling);

/* Returns whether `pid` is CRIU or the root and has exited. Only a shim without a stand-in can delay the
 * reaping. */
bool has_sibling_exited(pid_t pid);

/* Returns the next state change of CRIU or the root, or a signal for the parent. The PID is 0 if there is
 * none. */
struct child_event next_sibling_event(void);

/*
 * Fills SIBLING_COUNT entries that become readable when next_sibling_event() has an exit that no stand-in
 * announces. The entries stay readable until next_sibling_event() has returned the exit.
 */
void poll_orphaned_siblings(struct pollfd *pollfds);

/* Has the stand-in send the signal. Returns false if the stand-in has exited or is stopped. */
bool signal_from_stand_in(int pidfd, const struct user_signal *signal);

/* Makes the stand-in exit, so that the root becomes a child of init, if its exit status will not be lost. */
void dismiss_stand_in(void);
