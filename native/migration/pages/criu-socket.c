/*
 * `krg-pages fetch` takes the place of CRIU's lazy-pages daemon on the target node of a migration. This
 * module receives the messages that `criu restore --lazy-pages` sends to that daemon: a PID and a userfaultfd
 * for each restored process, and finally a marker that the restore has finished.
 */
#include "migration/pages/criu-socket.h"

#include "base/system/errors.h"
#include "migration/pages/fetch-broker.h"

#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

static const char SOCKET_NAME[] = "lazy-pages.socket";
static const uint32_t RESTORE_FINISHED = 0x52535446;

bool criu_listen(struct criu_socket *criu, int directory) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    /* A path through the descriptor fits into sun_path, however long the directory's own path is. */
    snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/%s", directory, SOCKET_NAME);
    unlinkat(directory, SOCKET_NAME, 0);
    criu->listener = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (criu->listener < 0 || bind(criu->listener, (struct sockaddr *)&address, sizeof address) != 0 ||
        listen(criu->listener, 2) != 0)
        return fail("cannot listen on %s: %m", SOCKET_NAME);
    /* CRIU may run as an ordinary user. Mode 0666 is safe because the directory is private. */
    return fchmodat(directory, SOCKET_NAME, 0666, 0) == 0 || fail("cannot chmod %s: %m", SOCKET_NAME);
}

void criu_watch(const struct criu_socket *criu, struct pollfd *pollfds) {
    pollfds[0] = (struct pollfd){.fd = criu->connection < 0 ? criu->listener : -1, .events = POLLIN};
    pollfds[1] = (struct pollfd){.fd = criu->connection, .events = POLLIN};
}

static void close_connection(struct criu_socket *criu) {
    close(criu->connection);
    criu->connection = -1;
}

/* Returns true if the read returned data. Closes the connection on EOF or an error. */
static bool check_received(struct criu_socket *criu, ssize_t count) {
    if (count > 0) return true;
    if (count == 0 || (errno != EAGAIN && errno != EINTR)) close_connection(criu);
    return false;
}

/* Receives either a PID (negative for a zombie, which has no memory) or RESTORE_FINISHED. */
static bool receive_pid(struct criu_socket *criu) {
    uint32_t number;
    if (!check_received(criu, recv(criu->connection, &number, sizeof number, 0))) return false;
    if (number == RESTORE_FINISHED) criu->finished = true;
    else if ((int32_t)number > 0) criu->pid = (int)number;
    return true;
}

static bool receive_uffd(struct criu_socket *criu, struct spaces *spaces) {
    char byte, control[CMSG_SPACE(sizeof(int))];
    struct iovec vector = {&byte, sizeof byte};
    struct msghdr message = {
        .msg_iov = &vector, .msg_iovlen = 1, .msg_control = control, .msg_controllen = CMSG_LEN(sizeof(int))};
    if (!check_received(criu, recvmsg(criu->connection, &message, MSG_CMSG_CLOEXEC))) return false;
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    if (header == NULL || header->cmsg_type != SCM_RIGHTS) return true;
    struct space *space = spaces_find_or_add(spaces, (uint32_t)criu->pid);
    if (space->uffd >= 0) close(space->uffd);
    memcpy(&space->uffd, CMSG_DATA(header), sizeof space->uffd);
    criu->has_failed = !broker_enable_uffd_events(space->uffd);
    criu->pid = 0;
    return !criu->has_failed;
}

void criu_work(struct criu_socket *criu, const struct pollfd *pollfds, struct spaces *spaces) {
    if (pollfds[0].revents != 0) {
        criu->connection = accept4(criu->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (criu->connection >= 0) criu->connected = true;
    } else if (pollfds[1].revents == 0) {
        return;
    }
    while (criu->connection >= 0)
        if (!(criu->pid > 0 ? receive_uffd(criu, spaces) : receive_pid(criu))) return;
}
