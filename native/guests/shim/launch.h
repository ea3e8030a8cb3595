/*
 * Remote exec in the shim: starts a new program on this node instead of restoring a migrated program with
 * CRIU. The process is prepared, and then paused before execve until the agent releases it.
 */
#pragma once
#include "guests/common/launch-spec.h"
#include "guests/shim/channel-ends.h"
#include "guests/shim/plan.h"

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/*
 * Creates the child, with the PID from `plan` (the agent's instructions) and the arguments, environment,
 * limits and credentials from the launch specification (guests/common/launch-spec.h).
 *
 * The child reports on a socket either that it is ready or why it failed. The child executes the program when
 * the shim replies, and exits if the shim closes the socket. execve closes the child's end.
 *
 * @returns the shim's end of the socket, or -1 after calling fail()
 */
int start_launch(const struct plan *plan, struct ends *ends);

/*
 * Gives the calling process the descriptors that the program had at home, under the same numbers, and marks
 * all other descriptors close-on-exec. Moves *keep_fd to a number that does not conflict. Returns false after
 * calling fail().
 */
bool place_descriptors(const ProgramState *program, const struct plan *plan, const struct ends *ends,
                       int *keep_fd);
