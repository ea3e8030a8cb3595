/*
 * Reopens "root-opened" files for a restore: files that a user's process has open although the user could not
 * open them, because root originally opened them. Root reopens such a file on the target node only through a
 * path that no other user can have chosen or swapped.
 */
#pragma once
#include "base/agent/control.h"

#include <stdbool.h>
#include <sys/types.h>

enum { MAX_ROOT_OPENED = 256 }; /* per migrating program */

/*
 * Tells a file from every earlier and later file on its device, which an inode number does not: root's next
 * file can get the number of a file that a user has just deleted.
 */
struct unique_id {
    uid_t owner;
    char text[384]; /* hexadecimal numbers and dots; empty if unknown */
};

/*
 * Returns the inode number, owner, group and mode of an open file, with its file handle, which contains the
 * inode's generation. Uses the birth time on a file system without handles. Sends no request to a file
 * server.
 */
struct unique_id unique_id_of(int fd);

/*
 * Resolves `path`, as reported by the kernel, below the directory `root` without following symbolic links.
 * Sets `root_controlled` if only root can replace each component of the path, and the path leads to a regular
 * file or a directory on a storage file system. Returns an O_PATH descriptor, or -1 with errno.
 */
int resolve_as_root(int root, const char *path, bool *root_controlled);

/*
 * Reopens the file with its flags and offset. Returns the new descriptor, or -1 after fail(), which includes
 * the case that `path` now names a different file.
 *
 * If `path` is "@ADDRESS", `unique_id` is a decimal lock ID. The function then fetches the open file that
 * holds this lock from the krg-homefs file server at that abstract socket address.
 *
 * Unless `sandbox_holder` is NULL, the file is opened through the mounts of that sandbox
 * (sandbox/common/sandbox.h), because CRIU cannot dump a file of another mount namespace.
 */
int reopen_root_opened(const ReopenedFile *file, const char *sandbox_holder);

/*
 * Like fork(2), but parent and child share the working directory (CLONE_FS). A process can get a working
 * directory that its user may not enter only by inheriting the directory. With a shared directory, the
 * privileged parent can move an unprivileged CRIU there before CRIU forks the restored processes.
 */
pid_t fork_sharing_cwd(void);
