/*
 * Non-blocking I/O on a descriptor whose open file description is shared with other processes. Setting
 * O_NONBLOCK would affect those processes. Instead, pipes and terminals are reopened through /proc, sockets
 * use MSG_DONTWAIT, and the fallback is to poll before each operation.
 */
#include "base/io/shared-descriptor.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

static const long PIPEFS_MAGIC = 0x50495045; /* linux/magic.h */

int reopen_nonblocking(int fd, int mode) {
    char path[40];
    int access = mode == FDIO_READ ? O_RDONLY : mode == FDIO_WRITE ? O_WRONLY : O_RDWR;
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    return open(path, access | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
}

static bool is_named_pipe(int fd, const struct stat *status) {
    struct statfs fs_stat;
    return S_ISFIFO(status->st_mode) && fstatfs(fd, &fs_stat) == 0 && fs_stat.f_type != PIPEFS_MAGIC;
}

void fdio_open(struct fdio *io, int fd, int mode) {
    struct stat status;
    *io = (struct fdio){.fd = fd, .private_fd = -1};
    if (fstat(fd, &status) != 0) return;
    io->socket = S_ISSOCK(status.st_mode);
    io->named_pipe = is_named_pipe(fd, &status);
    io->regular = S_ISREG(status.st_mode);
    io->terminal = S_ISCHR(status.st_mode) && isatty(fd);
    if (!S_ISFIFO(status.st_mode) && !io->terminal) return;
    /* Only pipes and terminals are reopened. A regular file must keep sharing its offset. */
    io->private_fd = reopen_nonblocking(fd, mode);
    io->poll_first = io->private_fd < 0;
}

void fdio_adopt(struct fdio *io, int fd) {
    *io = (struct fdio){.fd = fd, .private_fd = -1, .terminal = isatty(fd) == 1};
    fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
}

int fdio_poll_fd(const struct fdio *io) {
    /*
     * Poll a FIFO through the original descriptor. The kernel remembers per open file description whether a
     * writer has ever connected, and only the original has that history for reporting a hangup.
     */
    return io->private_fd >= 0 && !io->named_pipe ? io->private_fd : io->fd;
}

static int working_fd(const struct fdio *io) {
    return io->private_fd >= 0 ? io->private_fd : io->fd;
}

static bool is_ready(int fd, short events) {
    struct pollfd poll_entry = {.fd = fd, .events = events};
    return poll(&poll_entry, 1, 0) == 1;
}

ssize_t fdio_read(struct fdio *io, void *buffer, size_t size) {
    if (io->socket) return recv(io->fd, buffer, size, MSG_DONTWAIT);
    if (io->poll_first && !is_ready(io->fd, POLLIN)) {
        errno = EAGAIN;
        return -1;
    }
    return read(working_fd(io), buffer, size);
}

ssize_t fdio_write(struct fdio *io, const void *buffer, size_t size) {
    if (io->socket) return send(io->fd, buffer, size, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (io->poll_first) {
        if (!is_ready(io->fd, POLLOUT)) {
            errno = EAGAIN;
            return -1;
        }
        /* POLLOUT guarantees space for PIPE_BUF bytes on a pipe, and for less on a terminal. */
        size_t max_bytes = io->terminal ? 256 : PIPE_BUF;
        if (size > max_bytes) size = max_bytes;
    }
    return write(working_fd(io), buffer, size);
}

void fdio_close(struct fdio *io) {
    if (io->private_fd >= 0) close(io->private_fd);
    if (io->fd >= 0 && !io->holds_lock) close(io->fd);
    io->private_fd = io->fd = -1;
}

static void set_fd_passing(int socket, int is_enabled) {
    setsockopt(socket, SOL_SOCKET, SO_PASSRIGHTS, &is_enabled, sizeof is_enabled);
}

void disable_fd_passing(int socket) {
    set_fd_passing(socket, 0);
}

void enable_fd_passing(int socket) {
    set_fd_passing(socket, 1);
}
