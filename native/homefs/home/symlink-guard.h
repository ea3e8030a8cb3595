/*
 * The rule for symbolic links in a restricted homefs file server: the server puts no link at a new path. The
 * user's programs would follow such a link out of the exports, and the next job would export the file that
 * its shell has opened that way.
 *
 * A link's target is irrelevant. A harmless relative target can pass through one of the user's own links, and
 * leads elsewhere once the link or one of its ancestors moves. The checks cannot race with the node's other
 * requests, because no request can bring a link to a checked path.
 *
 * The functions permit everything in an unrestricted server.
 */
#pragma once
#include <stdbool.h>

/* Like symlinkat(2). Fails with EPERM in a restricted server. */
int create_symlink_at(const char *target, int directory, const char *name);

/* Whether the file `fd` may get another hard link. */
bool may_link(int fd);

/*
 * Whether `name` may be renamed: the entry is missing, or neither is nor contains a symbolic link. False for
 * a directory that cannot be searched completely.
 */
bool may_rename(int directory, const char *name);
