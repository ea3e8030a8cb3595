/* Identifies the callers of the agent for krg-listener; see peer-identity.h. */
#include "services/listener/peer-identity.h"

#include "base/io/sock-diag.h"
#include "services/listener/netns.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <poll.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef SO_PEERPIDFD
#define SO_PEERPIDFD 77
#endif

static int open_peer_pidfd(int socket) {
    int pidfd;
    return getsockopt(socket, SOL_SOCKET, SO_PEERPIDFD, &pidfd, &(socklen_t){sizeof pidfd}) == 0 ? pidfd : -1;
}

bool has_peer_pidfds(int socket) {
    const int pidfd = open_peer_pidfd(socket);
    if (pidfd < 0) return errno != ENOPROTOOPT;
    close(pidfd);
    return true;
}

/*
 * Returns the inode number of /proc/PID, or 0. The number is stable while the directory is open. Two
 * directories stay open, because the agent may still be handling the previous connection.
 */
static uint64_t pin_proc_inode(pid_t pid) {
    static int directories[2] = {-1, -1};
    char path[32];
    struct stat status;
    snprintf(path, sizeof path, "/proc/%d", pid);
    if (directories[1] >= 0) close(directories[1]);
    directories[1] = directories[0];
    directories[0] = open(path, O_PATH | O_CLOEXEC);
    return fstat(directories[0], &status) == 0 ? status.st_ino : 0;
}

/* Both ends of a connection belong to the caller's network namespace, which for a guest is the sandbox's. */
static uint32_t find_caller_socket(int connection) {
    if (!enter_netns(ioctl(connection, SIOCGSKNS))) return 0;
    const uint32_t inode = find_unix_peer(connection);
    leave_netns();
    return inode;
}

struct peer_identity identify_peer(int connection, pid_t pid) {
    const uint64_t proc_inode = pin_proc_inode(pid);
    const int pidfd = open_peer_pidfd(connection);
    if (pidfd >= 0) {
        const bool is_running = poll(&(struct pollfd){.fd = pidfd, .events = POLLIN}, 1, 0) == 0;
        close(pidfd);
        return (struct peer_identity){.proc_inode = is_running ? proc_inode : 0};
    }
    const uint32_t socket_inode = errno == ENOPROTOOPT ? find_caller_socket(connection) : 0;
    return (struct peer_identity){socket_inode == 0 ? 0 : proc_inode, socket_inode};
}
