/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. CRIU injects code, the "parasite", into each
 * process, and takes the next connection to an abstract socket for that code's. Every user can connect to an
 * abstract socket, and would then supply the descriptors and memory of another user's process. A dump accepts
 * connections on no other socket.
 */
#include "base/system/no-libc.h"

#include <linux/wait.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED int listen(int fd, int backlog);
EXPORTED int accept(int fd, __SOCKADDR_ARG address, socklen_t *size);

/* waitid(2) fails for any process other than a child or tracee. WNOWAIT leaves the state changes to CRIU. */
static bool is_from_tracee(long connection) {
    struct ucred peer = {0};
    socklen_t size = sizeof peer;
    return preload_syscall5(SYS_getsockopt, connection, SOL_SOCKET, SO_PEERCRED, (long)&peer, (long)&size) ==
               0 &&
           preload_syscall5(SYS_waitid, P_PID, peer.pid, 0, WEXITED | WNOHANG | WNOWAIT | __WALL, 0) == 0;
}

/* With CRIU's backlog of 1, two foreign connections would keep the parasite from connecting. */
int listen(int fd, int backlog) {
    (void)backlog;
    return (int)preload_set_errno(preload_syscall(SYS_listen, fd, SOMAXCONN, 0, 0));
}

int accept(int fd, __SOCKADDR_ARG address, socklen_t *size) {
    for (;;) {
        long connection = preload_syscall(SYS_accept, fd, (long)address.__sockaddr__, (long)size, 0);
        if (connection < 0 || is_from_tracee(connection)) return (int)preload_set_errno(connection);
        preload_syscall(SYS_close, connection, 0, 0, 0);
    }
}
