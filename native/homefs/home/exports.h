/*
 * The export list: access control in the homefs file server for an untrusted remote node, where anybody may
 * be root. The exports are the working directories and open files of the user's processes on that node, and
 * temporary directories. Any other file can be read only if it is world-readable, and cannot be changed.
 */
#pragma once
#include "homefs/home/replies.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

enum { MAX_EXPORTS = 1 << 14 };

/*
 * Enables the restrictions; call before supervise_worker(). `home` is the user's home directory, or NULL.
 * Exporting that directory does not export its dot files, because programs act on those at login.
 */
void init_exports(const char *home);

/*
 * Exports a file, or a directory with all its contents. / and the ancestors of the user's home directory are
 * never exported.
 */
void export_path(const char *path);

/*
 * Whether the remote node may see `file`, which was found as `name` in the directory with this FUSE node ID.
 */
bool may_look_up(uint32_t directory, const char *name, const struct stat *file);

/* Returns 0 if the request is allowed, and otherwise the -errno to reply with. */
int check_exports(const struct request *request);

/* Appends this module's descriptors to the `count` entries of `into`. Returns the new count. */
size_t list_export_descriptors(int *into, size_t count);
