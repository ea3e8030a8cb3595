/*
 * The query for the current path of a file on homefs (native/sandbox/homefs), for the programs that inspect
 * and dump a guest. The remote kernel does not learn the new name of a file that was renamed on the home
 * node, and a user may not open the file handle of an inotify watch. The file server knows the path in both
 * cases.
 */
#pragma once
#include <stdbool.h>

/*
 * A virtual extended attribute, whose value is the file's absolute path without a NUL. With the suffix ".ID",
 * the value is instead the path of the FUSE node with that hexadecimal ID. In the `system` namespace, the
 * kernel requires no read permission, and no other file system lets a user set this name.
 */
#define HOMEFS_PATH_XATTR "system.krg.path"

/* Whether the name of an extended attribute starts with HOMEFS_PATH_XATTR. */
static inline bool is_path_query(const char *name) {
    for (const char *prefix = HOMEFS_PATH_XATTR; *prefix != '\0'; prefix++)
        if (*name++ != *prefix) return false;
    return true;
}
