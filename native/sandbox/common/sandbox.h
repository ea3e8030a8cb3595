/*
 * Enters a sandbox: the mount, UTS and network namespaces in which a migrated process sees the files and
 * network of its home node. krg-homefs (native/sandbox/homefs) creates sandboxes.
 *
 * The functions identify a sandbox by its holder, the process of root's that keeps the namespaces alive, in
 * the form "PID@START_TICKS/0". A user can end their sandbox and give the PID to a process in namespaces of
 * their own choice, so a bare PID is never enough.
 */
#pragma once
#include <stdbool.h>

enum { SANDBOX_NS_MOUNT, SANDBOX_NS_UTS, SANDBOX_NS_NET, SANDBOX_NS_COUNT };

/*
 * Opens a file in the holder's /proc directory, with close-on-exec. Returns -1 with errno, which is ESRCH
 * after fail() if the holder has exited. Call before joining a time namespace, which shifts the start times
 * in /proc.
 */
int open_holder_file(const char *holder, const char *name, int flags);

/* Like open_holder_file(), for a holder that a control message names. NULL matches no process. */
struct process_ref;
int open_expected_holder_file(const struct process_ref *holder, const char *name, int flags);

/*
 * Opens the sandbox's namespaces, with close-on-exec. For a sandbox without its own network, the network
 * namespace is the node's. Returns false with errno.
 */
bool open_sandbox_namespaces(const char *holder, int namespace_fds[SANDBOX_NS_COUNT]);

/*
 * Enters the sandbox permanently. The working directory becomes the sandbox's root. Returns false after
 * recording the reason with fail().
 */
bool enter_sandbox(const char *holder);

/*
 * Like enter_sandbox(), for a mapped user: also enters the user namespace. The caller then has every
 * capability in the user namespace, and must drop them.
 */
bool enter_mapped_sandbox(const char *holder);
