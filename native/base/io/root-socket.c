/* Abstract Unix sockets on which both ends can prove that they are root. See root-socket.h. */
#include "base/io/root-socket.h"

#include "base/io/passed-descriptor.h"
#include "base/io/shared-descriptor.h"

#include <errno.h>
#include <poll.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

static bool make_abstract_address(struct sockaddr_un *address, const char *name) {
    size_t length = name == NULL ? 0 : strlen(name);
    if (length == 0 || length >= sizeof address->sun_path) {
        errno = length == 0 ? EDESTADDRREQ : ENAMETOOLONG;
        return false;
    }
    *address = (struct sockaddr_un){.sun_family = AF_UNIX};
    memcpy(address->sun_path + 1, name, length);
    return true;
}

/*
 * Changes the effective group of the calling thread only. Restores the two attributes that the kernel resets
 * at every change of credentials.
 */
static bool set_effective_group(gid_t gid) {
    int death_signal = 0, dumpable = prctl(PR_GET_DUMPABLE);
    prctl(PR_GET_PDEATHSIG, &death_signal);
    if (syscall(SYS_setresgid, -1, gid, -1) != 0) return false;
    if (dumpable == 0 || dumpable == 1) prctl(PR_SET_DUMPABLE, dumpable);
    if (death_signal != 0) prctl(PR_SET_PDEATHSIG, death_signal);
    return true;
}

static int open_abstract_socket(const char *name, bool is_listener, bool takes_descriptors) {
    struct sockaddr_un address;
    if (!make_abstract_address(&address, name)) return -1;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) return -1;
    if (!takes_descriptors) disable_fd_passing(fd); /* connections inherit the listener's setting */
    const struct sockaddr *generic_address = (struct sockaddr *)&address;
    const gid_t own_gid = getegid();
    const bool is_privileged = geteuid() == 0 && set_effective_group(CONTROL_GID);
    const bool is_open = is_listener ? bind(fd, generic_address, sizeof address) == 0 && listen(fd, 8) == 0
                                     : connect(fd, generic_address, sizeof address) == 0;
    int saved_errno = errno;
    if (is_privileged && !set_effective_group(own_gid)) abort();
    if (is_open) return fd;
    close(fd);
    errno = saved_errno;
    return -1;
}

/* Retry for two seconds in total. */
static const int BIND_ATTEMPTS = 400, BIND_RETRY_MS = 5;

/*
 * Retries on EADDRINUSE. The agent can notice the exit of the previous listener, and start this program, just
 * before the kernel releases the address.
 */
int listen_at_env_address(void) {
    int fd;
    for (int attempt = 0;
         (fd = listen_abstract(getenv("KRG_ADDRESS"))) < 0 && errno == EADDRINUSE && attempt < BIND_ATTEMPTS;
         attempt++)
        poll(NULL, 0, BIND_RETRY_MS);
    return fd;
}

int listen_abstract(const char *name) {
    return open_abstract_socket(name, true, false);
}

int listen_for_descriptors(const char *name) {
    return open_abstract_socket(name, true, true);
}

int connect_abstract(const char *name) {
    return open_abstract_socket(name, false, false);
}

int connect_to_root(const char *name) {
    struct ucred peer = {.uid = 1};
    socklen_t size = sizeof peer;
    int fd = open_abstract_socket(name, false, true);
    if (fd < 0 || (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && is_root_peer(&peer)))
        return fd;
    close(fd);
    errno = ECONNREFUSED;
    return -1;
}

int accept_root(int listener) {
    struct ucred peer;
    socklen_t size = sizeof peer;
    int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) return -1;
    if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && is_root_peer(&peer)) return fd;
    close(fd);
    return -1;
}

int accept_root_sender(int listener) {
    const int fd = accept_root(listener);
    if (fd >= 0) enable_fd_passing(fd);
    return fd;
}

int send_once_accepted(int connection, const void *data, size_t size, int fd) {
    int result;
    while ((result = send_with_fd(connection, data, size, fd)) != 0 && errno == EPERM) poll(NULL, 0, 1);
    return result;
}
