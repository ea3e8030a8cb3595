/*
 * The broker for the temporary directories of a restricted homefs file server. /tmp, /var/tmp and /dev/shm
 * hold other programs' tickets and caches, so the server's view (exports.h) has read-only stand-ins for these
 * directories. The broker is a separate process that creates a new name in the real directory, and mounts
 * that one file or directory into the view.
 *
 * The broker marks each new inode with the process tree's ID, in an extended attribute that only
 * CAP_SYS_ADMIN can read or write. The tree thus finds its temporary files on every later server. The broker
 * assumes that the server is compromised, and touches no other entry, except for a file that is already
 * exported as writable.
 */
#pragma once
#include "lib/privileges.h"

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

enum { TEMP_DIRECTORY_COUNT = 3 };
extern const char *const TEMP_DIRECTORIES[TEMP_DIRECTORY_COUNT];

enum temp_operation {
    TEMP_REFRESH,     /* makes the view agree with the real directory about `name` */
    TEMP_REFRESH_ALL, /* does so for every name */
    TEMP_CREATE,      /* `argument`: the type and mode; no symbolic link or device */
    TEMP_REMOVE,      /* `argument`: the flags of unlinkat(2) */
    TEMP_RENAME,      /* `argument`: 0 or RENAME_NOREPLACE */
    TEMP_LINK,
};

struct temp_request {
    uint64_t id;
    uint32_t operation, argument;
    uint32_t directory; /* an index into TEMP_DIRECTORIES */
    char name[NAME_MAX + 1], new_name[NAME_MAX + 1];
};

struct temp_reply {
    uint64_t id;
    int64_t error; /* 0 or an errno value; EACCES if a name belongs to another program */
};

/*
 * Forks the broker. Call as root, with a single thread, once the view exists and before entering the view.
 * Returns a socket for requests, or -1 with errno. The broker exits when the socket is closed.
 */
int start_temp_broker(const struct user *user, const HomefsListen *config);

/* Whether the tree has created the file at `path`. Follows no symbolic link. Requires CAP_SYS_ADMIN. */
bool is_created_by_tree(const char *path, const char *tree_id);
