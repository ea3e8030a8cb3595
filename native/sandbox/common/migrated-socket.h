/*
 * Hands a socket of a migrating process tree, together with its buffered data, from one krg helper to another
 * over a Unix socket. Used by krg-netproxy (socket-migration.c in netproxy/home and netproxy/remote) and by
 * krg-user-files (migration/user-files/socket-migration.c).
 */
#pragma once
#include <stdint.h>

/*
 * The header for one socket, sent with the socket's descriptor and followed by `unread` + `unsent` bytes of
 * data. Without a descriptor, the header either requests all sockets of the process tree or marks the end of
 * that list.
 */
struct migrated_socket {
    uint32_t root_pid;      /* cluster-wide PID of the tree's root process */
    uint32_t unread;        /* bytes taken from the socket that the program has not read */
    uint32_t unsent;        /* bytes that the program wrote, not yet in the socket */
    uint32_t is_unaccepted; /* a connection that the program has not accepted yet */
    uint32_t peer;          /* for a Unix socket, the inode of its former peer; otherwise 0 */
};

/*
 * Sends the header, the descriptor and the buffered `bytes`. Fails after one second without progress. Returns
 * 0, or -1 with errno.
 */
int send_migrated_socket(int to, const struct migrated_socket *socket, int fd, const void *bytes);
/*
 * Receives the header, the descriptor (-1 if none) and the buffered data. The caller frees `*bytes`. Fails
 * after one second without progress. Returns 0, or -1 with errno.
 */
int receive_migrated_socket(int from, struct migrated_socket *socket, int *fd, unsigned char **bytes);

/* Acknowledges a received socket. `error` is 0 if the socket was accepted, and otherwise an errno. */
int send_socket_result(int to, int error);

/*
 * Returns the value that the receiver passed to send_socket_result(), or -1 with errno if no reply arrives.
 */
int await_socket_result(int from);
