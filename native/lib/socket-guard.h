/*
 * A socket guard is a process that copies bytes between the agent (krgd) and a Unix socket to which a user
 * can write. Guards exist only before Linux 6.16, where a socket cannot refuse descriptors (SCM_RIGHTS).
 *
 * Reading or closing such a socket discards the queued descriptors, and the last close of a user's file can
 * block indefinitely and ignore signals. See "Socket guards" in docs/design/privilege-separation.md.
 */
#pragma once
#include <stdbool.h>

/* The process name of a guard. */
#define SOCKET_GUARD_NAME "krg-sock-guard"

/*
 * The SO_SNDBUF value for the agent's end of a guarded connection. With this value, the peer's socket has
 * space for all pending output when the agent closes the connection.
 */
enum { GUARDED_BUFFER_BYTES = 32768 };

/* Returns whether the kernel lacks SO_PASSRIGHTS, judging by the Unix socket `socket`. */
bool needs_socket_guard(int socket);

/*
 * Copies bytes in both directions, and exits when the agent closes the connection. If the peer passes a
 * descriptor, the descriptor stays in the queue and the agent sees the end of the input.
 *
 * A descriptor from the agent's side is discarded, and permits the peer to pass descriptors once. krg-restart
 * uses this permission after it has taken over a connection from the agent.
 */
_Noreturn void run_socket_guard(int agent, int peer);

/*
 * Shuts the socket down, and discards its input up to the first descriptor. Returns whether the queue is
 * empty, in which case closing the socket cannot block.
 */
bool drain_socket(int socket);
