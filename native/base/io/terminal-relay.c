/*
 * Relays bytes between this process's terminal or standard streams (the outer side) and a command's own pty
 * or pipes, until the command exits. Also forwards signals and window size changes. Used by krg-lab-enter and
 * krg-restart.
 */
#include "base/io/terminal-relay.h"

#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pty.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

/*
 * The kernel delivers pty output asynchronously, from a worker thread. After this much silence, no more
 * output is in flight.
 */
static const int PTY_SETTLE_MS = 20;
/*
 * The maximum that is read from a pty after the command exits, because a grandchild could keep writing
 * forever.
 */
static const long PTY_MAX_TRAILING_BYTES = 65536;
/*
 * A shell sends no signal when it brings a running job to the foreground, so a relay in the background must
 * poll.
 */
static const int FOREGROUND_POLL_INTERVAL_MS = 500;

/* The original settings of the outer terminal, saved before switching to raw mode. */

static struct termios outer_settings;
/* A copy of standard input, which the relay may close before the settings are restored. -1: nothing saved. */
static int outer_fd = -1;

static void copy_window_size(int master) {
    struct winsize size;
    for (int fd = 0; fd <= 2; fd++) {
        if (ioctl(fd, TIOCGWINSZ, &size) != 0) continue;
        ioctl(master, TIOCSWINSZ, &size);
        return;
    }
}

void open_pty(int *master, int *slave) {
    struct termios settings;
    if (openpty(master, slave, NULL, NULL, NULL) != 0)
        die(EXIT_REFUSED, "cannot allocate a terminal in /dev/pts: %m");
    for (int fd = 0; fd <= 2; fd++) {
        if (tcgetattr(fd, &settings) != 0) continue;
        tcsetattr(*slave, TCSANOW, &settings);
        break;
    }
    copy_window_size(*master);
}

/*
 * Returns whether this process may use the outer terminal. In the background, the terminal belongs to the
 * shell or another job. A terminal without job control for this process (tcgetpgrp fails) counts as
 * foreground.
 */
static bool is_in_foreground(void) {
    pid_t owner = tcgetpgrp(outer_fd >= 0 ? outer_fd : 0);
    return owner < 0 || owner == getpgrp();
}

void restore_terminal(void) {
    if (outer_fd >= 0 && is_in_foreground()) tcsetattr(outer_fd, TCSADRAIN, &outer_settings);
}

static void make_terminal_raw(void) {
    struct termios raw;
    if (tcgetattr(0, &raw) != 0) return;
    if (outer_fd < 0) {
        outer_settings = raw;
        outer_fd = fcntl(0, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
        if (outer_fd < 0) return;
        atexit(restore_terminal);
    }
    cfmakeraw(&raw);
    tcsetattr(0, TCSADRAIN, &raw);
}

static char end_of_input_character(int master) {
    struct termios settings;
    return tcgetattr(master, &settings) == 0 ? (char)settings.c_cc[VEOF] : 4;
}

struct stream *add_stream(struct terminal_relay *relay, const struct fdio *from, const struct fdio *to) {
    struct stream *stream = &relay->streams[relay->stream_count++];
    stream->from = *from;
    stream->to = *to;
    stream->open = true;
    stream->remaining_bytes = -1;
    return stream;
}

static void stop_reading(struct stream *stream) {
    if (!stream->open) return;
    stream->open = false;
    fdio_close(&stream->from);
}

static void finish_if_done(struct stream *stream) {
    if (!stream->open && stream->start == stream->end) fdio_close(&stream->to);
}

static void handle_eof(struct stream *stream) {
    if (stream->to_pty && stream->start == stream->end) {
        stream->buffer[0] = end_of_input_character(fdio_poll_fd(&stream->to));
        stream->start = 0;
        stream->end = 1;
    }
    stop_reading(stream);
}

static void fill_buffer(struct stream *stream) {
    size_t max_bytes = sizeof stream->buffer;
    if (stream->remaining_bytes >= 0 && (size_t)stream->remaining_bytes < max_bytes)
        max_bytes = (size_t)stream->remaining_bytes;
    ssize_t count = fdio_read(&stream->from, stream->buffer, max_bytes);
    if (count < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (count <= 0) {
        handle_eof(stream);
        return;
    }
    stream->start = 0;
    stream->end = (size_t)count;
    if (stream->remaining_bytes >= 0 && (stream->remaining_bytes -= count) == 0) stop_reading(stream);
}

static void flush_buffer(struct stream *stream) {
    ssize_t count = fdio_write(&stream->to, stream->buffer + stream->start, stream->end - stream->start);
    if (count >= 0) {
        stream->start += (size_t)count;
    } else if (errno != EAGAIN && errno != EINTR) {
        /* The reader has gone. Close the source too, so that the writer sees a broken pipe. */
        stream->start = stream->end = 0;
        stop_reading(stream);
    }
}

static void pump_stream(struct stream *stream, const struct pollfd *from, const struct pollfd *to) {
    if (stream->start == stream->end && (to->revents & (POLLERR | POLLHUP | POLLNVAL)) != 0)
        stop_reading(stream);
    if (stream->open && from->revents != 0) fill_buffer(stream);
    if (stream->start < stream->end) flush_buffer(stream);
    finish_if_done(stream);
}

/*
 * Switches the outer terminal to raw mode on entering the foreground. In the background, the relay reads no
 * keyboard input and leaves the terminal settings alone.
 */
static void update_foreground(struct terminal_relay *relay) {
    bool was_foreground = relay->foreground;
    relay->foreground = relay->outer_terminal && is_in_foreground();
    if (relay->foreground && !was_foreground && !relay->keeps_settings) make_terminal_raw();
}

static void relay_signal(struct terminal_relay *relay, const struct signalfd_siginfo *info) {
    if (info->ssi_signo == SIGWINCH) {
        if (relay->master >= 0) copy_window_size(relay->master);
        return;
    }
    if (info->ssi_signo != SIGCHLD) relay->forward_signal(relay, info);
    /*
     * The shell may have changed the terminal settings while this process was stopped, so make
     * update_foreground() set raw mode again.
     */
    if (info->ssi_signo == SIGCONT) relay->foreground = false;
}

static void relay_signals(struct terminal_relay *relay) {
    struct signalfd_siginfo info;
    while (read(relay->signals, &info, sizeof info) == (ssize_t)sizeof info) relay_signal(relay, &info);
}

/*
 * After the command has exited, a termination signal aborts the wait for a reader that does not consume the
 * remaining output.
 */
static bool received_termination_signal(struct terminal_relay *relay) {
    struct signalfd_siginfo info;
    while (read(relay->signals, &info, sizeof info) == (ssize_t)sizeof info)
        if (info.ssi_signo == SIGINT || info.ssi_signo == SIGTERM || info.ssi_signo == SIGHUP ||
            info.ssi_signo == SIGQUIT)
            return true;
    return false;
}

/*
 * Called when the command has exited. Closes the input streams, limits each output pipe to the data that is
 * already buffered, and limits a pty to PTY_MAX_TRAILING_BYTES.
 */
static void limit_streams(struct terminal_relay *relay) {
    for (int i = 0; i < relay->stream_count; i++) {
        struct stream *stream = &relay->streams[i];
        int unread = 0;
        if (!stream->open && !stream->is_input) continue;
        if (stream->is_input) {
            stream->start = stream->end = 0;
            stop_reading(stream);
            fdio_close(&stream->to);
        } else if (stream->from.terminal) {
            stream->remaining_bytes = PTY_MAX_TRAILING_BYTES;
        } else if (ioctl(stream->from.fd, FIONREAD, &unread) != 0 || unread == 0) {
            stop_reading(stream);
        } else {
            stream->remaining_bytes = unread;
        }
        finish_if_done(stream);
    }
}

static bool is_busy(const struct terminal_relay *relay) {
    for (int i = 0; i < relay->stream_count; i++)
        if (relay->streams[i].open || relay->streams[i].start < relay->streams[i].end) return true;
    return false;
}

static void stop_idle_ptys(struct terminal_relay *relay) {
    for (int i = 0; i < relay->stream_count; i++) {
        struct stream *stream = &relay->streams[i];
        if (stream->remaining_bytes < 0 || !stream->from.terminal || stream->start < stream->end) continue;
        stop_reading(stream);
        finish_if_done(stream);
    }
}

static int wait_for_work(struct terminal_relay *relay, struct pollfd *pollfds, int timeout_ms) {
    for (int i = 0; i < relay->stream_count; i++) {
        struct stream *stream = &relay->streams[i];
        bool empty = stream->start == stream->end;
        pollfds[2 * i] =
            (struct pollfd){.fd = stream->open && empty ? fdio_poll_fd(&stream->from) : -1, .events = POLLIN};
        pollfds[2 * i + 1] = (struct pollfd){.fd = stream->to.fd < 0 ? -1 : fdio_poll_fd(&stream->to),
                                             .events = empty ? 0 : POLLOUT};
        if (stream->to_pty && relay->outer_terminal && !relay->foreground) pollfds[2 * i].fd = -1;
        /*
         * A pty master without an open slave reports POLLHUP forever, so do not poll the writing side while
         * idle. The reading side detects the hangup.
         */
        if (stream->to_pty && empty) pollfds[2 * i + 1].fd = -1;
    }
    pollfds[2 * MAX_STREAMS] = (struct pollfd){.fd = relay->signals, .events = POLLIN};
    pollfds[2 * MAX_STREAMS + 1] = (struct pollfd){.fd = relay->wakeup_fd, .events = POLLIN};
    for (int i = 2 * relay->stream_count; i < 2 * MAX_STREAMS; i++) pollfds[i] = (struct pollfd){.fd = -1};
    return poll(pollfds, 2 * MAX_STREAMS + 2, timeout_ms);
}

int run_relay(struct terminal_relay *relay) {
    struct pollfd pollfds[2 * MAX_STREAMS + 2];
    bool exited = false;
    int status = 0;
    while (!exited || is_busy(relay)) {
        update_foreground(relay);
        int timeout_ms = relay->outer_terminal && !relay->foreground ? FOREGROUND_POLL_INTERVAL_MS : -1;
        int ready = wait_for_work(relay, pollfds, exited && relay->master >= 0 ? PTY_SETTLE_MS : timeout_ms);
        if (ready == 0) stop_idle_ptys(relay);
        for (int i = 0; ready > 0 && i < relay->stream_count; i++)
            pump_stream(&relay->streams[i], &pollfds[2 * i], &pollfds[2 * i + 1]);
        if (exited && received_termination_signal(relay)) break;
        if (exited) continue;
        relay_signals(relay);
        exited = relay->has_exited(relay, &status);
        if (!exited) continue;
        relay->wakeup_fd = -1;
        limit_streams(relay);
    }
    return status;
}
