/*
 * The idle child of the shim that leads the process group of a guest whose real leader is on the home node.
 *
 * The kernel discards job-control stops in a group unless some member has a parent elsewhere in the same
 * session. The guest's parent is in another session (stand-in.h), so this child is that member, and follows a
 * root that leads its own group. After the split, only the monitor calls these functions.
 */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

/* Creates the child and its group. Returns false after fail(). */
bool start_group_leader(void);

/* Returns the ID of the group that start_group_leader() has created. */
pid_t leader_group(void);

/* Moves the child into the group of `root`, if that group is in the shim's session. */
void follow_root_group(pid_t root);

/* Kills and reaps the child, if there is a child. */
void end_group_leader(void);

/* Call for each child that waitpid(2) has reaped. */
void forget_group_leader(pid_t reaped);
