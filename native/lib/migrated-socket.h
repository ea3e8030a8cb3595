/* Sockets of programs that move, on their way between those who keep them: krg-netproxy (network/home,
 * network/host) and krg-user-files (files/moved-sockets.c). */
#pragma once
#include <stdint.h>

/* What is said of one, with its descriptor beside it; then come the bytes. Without a descriptor it asks for
 * all of the unit, and stands behind the last of them. */
struct migrated_socket {
    uint32_t root_pid;      /* the PID of its root, as the cluster numbers it */
    uint32_t unread;        /* bytes that have come for the program and are not in the socket any more */
    uint32_t unsent;        /* bytes that it has written and that are not in the socket yet */
    uint32_t is_unaccepted; /* a connection that nobody has accepted yet */
    uint32_t peer;          /* of a Unix socket: the inode of the one that it was connected with; else 0 */
};

/* Each waits for at most a second at a time, and returns 0, or -1 with errno. `*bytes` is to be freed. */
int send_migrated_socket(int to, const struct migrated_socket *socket, int fd, const void *bytes);
int receive_migrated_socket(int from, struct migrated_socket *socket, int *fd, unsigned char **bytes);

/* Whoever has received one says whether it will do: 0, or an errno. */
int send_socket_result(int to, int error);

/* Returns that; or -1 with errno when no answer comes. */
int await_socket_result(int from);
