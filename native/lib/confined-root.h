/*
 * The root directory of a tainted tree. Linux denies new user namespaces to a process whose root directory is
 * not the root of its mount namespace. A confined sandbox therefore mounts the home's files at CONFINED_ROOT
 * in an otherwise empty namespace, and CRIU calls chroot(2) before it reads any image. Without a user
 * namespace, the tree can neither create another kind of namespace nor undo the chroot. A seccomp filter
 * could not deny namespaces, because CRIU needs clone3(2), whose flags a filter cannot read.
 *
 * The tree and its CRIU see ordinary paths. For every other reader, the kernel puts CONFINED_ROOT before the
 * paths in /proc/PID. agent/platform/linux/proc/confined-root.ts removes the prefix for the agent.
 */
#pragma once
#include <stddef.h>
#include <sys/types.h>

/* Below /proc, so that no file of a node or of another sandbox can have such a path. */
#define CONFINED_ROOT "/proc/krg-root"

/* Returns the part of a path from /proc that follows CONFINED_ROOT, or the whole of any other path. */
const char *without_confined_root(const char *path);

/*
 * Like readlinkat(2) for a link in /proc, but removes CONFINED_ROOT, and ends `path` with a null byte.
 * Returns the length of `path`, or -1 with errno.
 */
ssize_t read_proc_link(int directory, const char *name, char *path, size_t size);
