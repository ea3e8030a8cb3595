/* Opens a path without following a symbolic link that another user may have planted. */
#pragma once

/**
 * Like openat(2), but follows only the symbolic links that are under the sole control of root, and the
 * links in /proc of this user's processes. Returns a descriptor or -errno, and -ELOOP for any other link.
 */
long open_via_trusted_links(int directory, const char *path, int flags, long mode);
