/* Whose work a change of the home's files is. The kernel names a thread, which may be long gone when its home
 * wants to undo what a program has done. */
#pragma once
#include <linux/fuse.h>
#include <stdint.h>

/* What the home is told in the place of the PID of this request (room/wire.h). For one thread. */
uint32_t request_tree_pid(const struct fuse_in_header *in);
