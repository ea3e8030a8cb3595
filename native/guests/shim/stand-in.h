/*
 * The shim's side of krg-stand-in, the process that has the PID of the guest's parent on the home node. With
 * a stand-in, CRIU and the guest's root are siblings of the shim, and the stand-in reports their state
 * changes. Without a stand-in, both are children of the shim. After the split, only the monitor calls these
 * functions. Further stand-ins lead the guest's session and process group.
 */
#pragma once
#include "guests/common/stand-in-protocol.h"
#include "guests/shim/guest-signals.h"

#include <poll.h>
#include <stdbool.h>
#include <stdint.h>

/* A process on the home node for which a stand-in is needed. */
struct stand_in_spec {
    const char *shim_program;  /* the absolute path of krg-shim */
    const char *socket_prefix; /* in a directory that only root can enter */
    pid_t pid;                 /* 0: none */
    bool has_exited;           /* only the process's group or session still exists */
};

/*
 * Continues the shim in the session of `session`, as a child of the stand-in for `request->parent`. Missing
 * stand-ins are created, and a stand-in whose PID is in use is left out. The calling process exits, and the
 * function returns in the new shim.
 */
void daemonize_under_stand_ins(const struct stand_in_spec *session, const struct shim_request *request,
                               int listener);

/* Call instead of daemonize_under_stand_ins() in a shim that a stand-in has executed. */
void continue_under_stand_in(const struct stand_in_spec *session, const struct shim_request *request);

/* Connects to the stand-in of the session's leader, if there is one, for signal_from_stand_in(). */
void link_to_session_leader(const struct stand_in_spec *leader);

/*
 * Connects to the stand-in of a group's leader, which is created in the shim's session if necessary. Returns
 * false if the PID is in use otherwise.
 */
bool link_to_group_leader(const struct stand_in_spec *leader);

/* Closes the connections to both leaders' stand-ins, which can then exit. */
void unlink_from_leaders(void);

/* Waits until the stand-in accepts the user's signals. */
void await_stand_in(void);

/* Returns the PID of the parent's stand-in, or 0 if the shim has never had one. */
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

/* Has the stand-in for `sender` send the signal. Returns false if there is none, or if it is stopped. */
bool signal_from_stand_in(pid_t sender, int pidfd, const struct user_signal *signal);

/* Makes the stand-in exit, so that the root becomes a child of init, if its exit status will not be lost. */
void dismiss_stand_in(void);
