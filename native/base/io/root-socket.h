/*
 * Abstract Unix sockets between the agent (krgd) and krg's C programs, and between those programs.
 *
 * Any process in the network namespace can see an abstract address, connect to it, and bind it once it is
 * free, so each end must authenticate the other. UID 0 is no proof of privilege: a confined service often has
 * that UID without capabilities. "Root" therefore means here that SO_PEERCRED reports UID 0 and CONTROL_GID.
 * The kernel records both at connect(2) or listen(2), and only CAP_SETGID leads to that group.
 */
#pragma once
#include <stdbool.h>
#include <sys/socket.h>

/* Distributions leave this GID unassigned. Must match agent/platform/native/peer-credentials.ts. */
enum { CONTROL_GID = 65528 };

/* Whether the result of SO_PEERCRED belongs to root, as defined above. */
static inline bool is_root_peer(const struct ucred *credentials) {
    return credentials->uid == 0 && credentials->gid == CONTROL_GID;
}

/*
 * Listens on the abstract address in KRG_ADDRESS. Waits briefly if an exiting predecessor still holds the
 * address. Returns the descriptor, or -1 with errno.
 */
int listen_at_env_address(void);

/*
 * Listens on the abstract address `name`, as root if the caller is privileged. Returns the descriptor, or -1
 * with errno. Peers cannot pass descriptors, because discarding a socket with SO_LINGER blocks.
 */
int listen_abstract(const char *name);

/* Like listen_abstract(), but peers can pass descriptors. */
int listen_for_descriptors(const char *name);

/*
 * Connects to the abstract address `name` without blocking, as root if the caller is privileged. Returns the
 * descriptor, or -1 with errno. The peer cannot pass descriptors.
 */
int connect_abstract(const char *name);

/*
 * Like connect_abstract(), but fails with ECONNREFUSED unless the listener was root when it called listen().
 * This rejects another process that has taken over the address. The peer can pass descriptors.
 */
int connect_to_root(const char *name);

/*
 * Accepts one connection, non-blocking and close-on-exec. Returns -1 if no connection is waiting or the peer
 * is not root.
 */
int accept_root(int listener);

/*
 * Like accept_root(), but then lets the peer pass descriptors. With a listener from listen_abstract(), an
 * unverified peer cannot queue a descriptor whose last close blocks.
 */
int accept_root_sender(int listener);

/*
 * Like send_with_fd(), but retries until the listener has called accept_root_sender(). A greeting from the
 * listener would break upgrades, because an older build's listener can outlive the agent.
 */
int send_once_accepted(int connection, const void *data, size_t size, int fd);
