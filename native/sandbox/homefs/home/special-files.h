/*
 * Named pipes, Unix sockets and directory locks, in the homefs file server on the home node. A kernel
 * connects only its own processes through such a file, and FUSE carries neither the data nor a directory's
 * locks. A process tree that is about to use such a file or lock is therefore recalled: the agent migrates
 * the tree to the home node, where the system call starts again. remote/held-calls.h describes the other end.
 * Thread-safe.
 */
#pragma once
#include "base/agent/control.h"
#include "sandbox/homefs/home/replies.h"

#include <sys/types.h>

/* Call before supervise_worker(). `uid` is the user of the sandbox. */
void init_special_files(uid_t uid);

/*
 * Decides about a FUSE_GETATTR or FUSE_MKNOD that has the flag CONNECTS_PROCESSES. Returns 0 if the call may
 * continue on the remote node, -RECALL_PENDING, -WRONG_NODE, or -EACCES for a socket that holds credentials.
 */
int admit_special_file_use(const struct request *request);

/*
 * Whether the user has opted in to the use of a socket that may hold credentials, by setting the socket's
 * set-user-ID bit. The kernel gives that bit no meaning for sockets.
 */
bool is_opted_in_socket(uid_t owner, mode_t mode);

/* Records that the sandbox has created the file `entry` in `directory`. */
void note_created_file(uint32_t directory, const struct fuse_entry_out *entry);

/* Handles FRAME_RECALL_REFUSED. */
void handle_recall_refusal(const struct frame *frame);
