/*
 * Non-blocking I/O on a descriptor whose open file description is shared with other processes. Setting
 * O_NONBLOCK would affect those processes. Instead, pipes and terminals are reopened through /proc, sockets
 * use MSG_DONTWAIT, and the fallback is to poll before each operation.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

enum fdio_mode { FDIO_READ = 1, FDIO_WRITE = 2 };

struct fdio {
    int fd;         /* the original descriptor; -1 when closed */
    int private_fd; /* the same object reopened with O_NONBLOCK, or -1 */
    bool socket;
    bool terminal;
    bool regular;
    bool named_pipe; /* a FIFO, whose peer can change */
    bool holds_lock; /* fdio_close() leaves `fd` open, because closing `fd` would release a file lock */
    bool poll_first; /* reopening failed: poll first, and write at most PIPE_BUF */
};

/*
 * Reopens a pipe or terminal with O_NONBLOCK for the directions in `mode`. Either end of a pipe can be opened
 * this way. Returns the new descriptor, or -1 with errno.
 */
int reopen_nonblocking(int fd, int mode);

/*
 * Prepares the shared `fd` for the directions in `mode` (FDIO_READ | FDIO_WRITE). Never fails: if reopening
 * is impossible, each operation polls first.
 */
void fdio_open(struct fdio *io, int fd, int mode);

/* Prepares a descriptor whose open file description belongs to this process alone, by setting O_NONBLOCK. */
void fdio_adopt(struct fdio *io, int fd);

/* Returns the descriptor to pass to poll(2). */
int fdio_poll_fd(const struct fdio *io);

/* Like read(2) on a non-blocking descriptor: returns -1 with EAGAIN if no data is available. */
ssize_t fdio_read(struct fdio *io, void *buffer, size_t size);
/*
 * Like write(2) on a non-blocking descriptor: returns -1 with EAGAIN if no space is available. Never raises
 * SIGPIPE on a socket.
 */
ssize_t fdio_write(struct fdio *io, const void *buffer, size_t size);

void fdio_close(struct fdio *io);

#ifndef SO_PASSRIGHTS
#define SO_PASSRIGHTS 83
#endif

/*
 * Makes attempts to send descriptors to this Unix socket, or to a socket accepted from it, fail with EPERM.
 * Has no effect before Linux 6.16.
 */
void disable_fd_passing(int socket);

/* Reverts disable_fd_passing(), also where a connection has inherited the setting from its listener. */
void enable_fd_passing(int socket);
