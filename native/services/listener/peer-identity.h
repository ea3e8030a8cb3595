/*
 * Identifies the process that has connected to one of the agent's sockets. SO_PEERCRED yields only a PID. The
 * caller can leave the connection to a child and exit, so that an unconfined process gets that PID.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct peer_identity {
    /* The inode number of /proc/PID, or 0 if the caller has exited or cannot be identified. */
    uint64_t proc_inode;
    /*
     * Without SO_PEERPIDFD, `proc_inode` denotes the current holder of the PID, and this field is the inode
     * number of the caller's socket. The agent then verifies that the process holds the socket, because a
     * read of /proc/PID/fd could block krg-listener. 0 if a pidfd has identified the caller.
     */
    uint32_t socket_inode;
};

/* Whether the kernel supports SO_PEERPIDFD (Linux 6.5). `socket` is any connected Unix socket. */
bool has_peer_pidfds(int socket);

/*
 * Identifies the caller behind an accepted connection. `pid` is the result of SO_PEERCRED. Without
 * SO_PEERPIDFD, the function needs CAP_NET_ADMIN and CAP_SYS_ADMIN.
 */
struct peer_identity identify_peer(int connection, pid_t pid);
