/*
 * Chooses the guest's session and process group. A guest that shares its session with other trees keeps the
 * IDs from the home node (stand-in.h). Otherwise the shim leads a new session, and an idle child of the shim
 * leads a new group.
 *
 * The kernel discards job-control stops in a group unless some member has a parent elsewhere in the same
 * session. The idle child is that member in either case, and follows a root that leads its own group. After
 * the split, the relay calls only leave_shared_session().
 */
#pragma once
#include "guests/shim/plan.h"
#include "guests/shim/stand-in.h"

#include <stdbool.h>
#include <sys/types.h>

/* Creates the child and puts it into the guest's group. Returns false after fail(). */
bool start_group_leader(const struct plan *plan, const struct stand_in_spec *stand_ins);

/* Returns the ID of the group that start_group_leader() has chosen. */
pid_t leader_group(void);

/* Continues the stand-in that leads the guest's group, which a guest's kill(0, SIGSTOP) stops as well. */
void continue_group_stand_in(void);

/* Moves the child into the group of `root`, if that group is in the shim's session. */
void follow_root_group(pid_t root);

/* Kills and reaps the child, if there is a child. */
void end_group_leader(void);

/*
 * Call after the root's exit, first in the relay and then in the monitor. The shim stays as long as any
 * daemon of the guest, and would keep the session leader's PID in use on this node.
 */
void leave_shared_session(void);

/* Call for each child that waitpid(2) has reaped. */
void forget_group_leader(pid_t reaped);
