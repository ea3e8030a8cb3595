/*
 * Paths that the homefs file server on the home node never serves to a remote node. The check happens on each
 * request, because the directories and links along a path can be created, replaced or redirected at any time.
 */
#pragma once
#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

enum { MAX_HIDDEN = 256 };

/* Allocates the table. Call before supervise_worker() and before add_hidden_path(). */
void init_hidden_paths(void);

/*
 * Resolves the symbolic links in the absolute `path`. The last component need not exist.
 * Returns false if the parent directory does not exist.
 */
bool resolve_hidden_path(const char *path, char resolved[PATH_MAX]);

/*
 * Hides `path` from now on. The string is not copied and must stay valid. `mask_dev` is the st_dev of the
 * empty mount that covers the path and may be served, or 0 if there is no such mount. Returns false if the
 * parent directory cannot be resolved now; later requests then try again.
 */
bool add_hidden_path(const char *path, uint64_t mask_dev);

/*
 * Whether `name` in the directory (`dev`, `ino`) must be hidden. `found_dev` is the st_dev of the file found
 * under that name; the covering mount itself is not hidden.
 */
bool is_hidden(uint64_t dev, uint64_t ino, const char *name, uint64_t found_dev);

/*
 * Resolves all hidden paths again. Call before a rename, after which the configured paths might no longer
 * lead to the directory that contains a hidden file.
 */
void resolve_all_hidden_paths(void);

/*
 * Whether a process on this node has bound the socket `name` in a directory below /run/user. Such sockets
 * belong to ssh-agent, gpg-agent and the session bus. A guest could not connect, and many programs would then
 * remove the socket as stale. False for a socket with the user's opt-in (special-files.h).
 */
bool is_session_socket(int directory, const char *name);
