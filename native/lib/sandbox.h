/* Rooms of other homes' files on this node, by a process that lives in one (native/homefs). */
#pragma once
#include <stdbool.h>

enum { SANDBOX_NS_MOUNT, SANDBOX_NS_UTS, SANDBOX_NS_NET, SANDBOX_NS_COUNT };

/* Opens its namespaces, closed at exec; where it has no network of its own that is the node's. Returns false
 * with errno. */
bool open_sandbox_namespaces(const char *pid, int namespace_fds[SANDBOX_NS_COUNT]);

/* For good; the working directory is `/` of the room then. Returns false after fail(). */
bool enter_sandbox(const char *pid);
