/*
 * Enters a sandbox: the mount, UTS and network namespaces in which a migrated process sees the files and
 * network of its home node. krg-homefs (native/homefs) creates sandboxes. The functions identify a sandbox by
 * the PID of a process inside.
 */
#pragma once
#include <stdbool.h>

enum { SANDBOX_NS_MOUNT, SANDBOX_NS_UTS, SANDBOX_NS_NET, SANDBOX_NS_COUNT };

/*
 * Opens the sandbox's namespaces, with close-on-exec. For a sandbox without its own network, the network
 * namespace is the node's. Returns false with errno.
 */
bool open_sandbox_namespaces(const char *pid, int namespace_fds[SANDBOX_NS_COUNT]);

/*
 * Enters the sandbox permanently. The working directory becomes the sandbox's root. Returns false after
 * recording the reason with fail().
 */
bool enter_sandbox(const char *pid);

/*
 * Enters only the sandbox's System V IPC namespace, which is the node's unless the sandbox confines a tainted
 * tree. Returns false with errno.
 */
bool enter_sandbox_ipc(const char *pid);
