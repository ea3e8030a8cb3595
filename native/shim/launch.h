/* A body that is not restored but begins here: the child that will be the command, made ready and held
 * before it becomes it. */
#pragma once
#include "lib/launch-spec.h"
#include "shim/channel-ends.h"
#include "shim/plan.h"

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* Makes the child with the plan's PID and all that the text of the program says. Returns the socket by
 * which it tells that it is ready, or why it cannot be; it runs when it is answered, ends when the socket
 * is closed, and closes its own side by becoming the command. -1 after fail(). */
int start_launch(const struct plan *plan, struct ends *ends);

/* Gives a command that begins here the descriptors it had at home, under their numbers. */

/* What it shall have survives an exec, everything else ends there. *keep gets another number. False after
 * fail(). */
bool place_descriptors(const struct launch_spec *program, const struct plan *plan, const struct ends *ends,
                       int *keep_fd);
