/*
 * `krg-job-streams attach`: connects the caller's standard streams to a job that krg restarted from a
 * checkpoint after a reboot. This is the client of stream-holder.c.
 */
#include "migration/job-streams/job.h"

#include "base/system/errors.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

static const char DETACH_KEY = ']' - '@'; /* Ctrl-], as in telnet(1) */
static struct termios saved_termios;
static bool is_raw;

static void restore_terminal(void) {
    if (is_raw) tcsetattr(0, TCSADRAIN, &saved_termios);
}

int connect_to_holder(const char *path) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (strlen(path) >= sizeof address.sun_path) die(EXIT_USAGE, "%s is too long", path);
    strcpy(address.sun_path, path);
    if (fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) == 0) return fd;
    int error = errno;
    if (fd >= 0) close(fd);
    errno = error;
    return -1;
}

static int connect_to_job(const char *path) {
    int fd = connect_to_holder(path);
    if (fd >= 0) return fd;
    if (errno == ENOENT || errno == ECONNREFUSED)
        die(EXIT_REFUSED,
            "the job has no streams to attach to: you can attach only to a running job that was restarted after a reboot");
    die(EXIT_REFUSED, "cannot connect to the job: %m");
}

static void send_packet(int job, char type, const void *bytes, size_t size) {
    char packet[PACKET_BYTES + 1];
    packet[0] = type;
    memcpy(packet + 1, bytes, size);
    send(job, packet, size + 1, MSG_NOSIGNAL);
}

static void send_window_size(int job) {
    struct winsize size;
    if (ioctl(0, TIOCGWINSZ, &size) == 0) send_packet(job, PACKET_WINDOW_SIZE, &size, sizeof size);
}

/* Switches the local terminal to raw mode, so that the job's terminal interprets the keys. */
static void enter_raw_mode(int job) {
    struct termios raw;
    if (tcgetattr(0, &saved_termios) != 0) return;
    raw = saved_termios;
    cfmakeraw(&raw);
    is_raw = true;
    atexit(restore_terminal);
    tcsetattr(0, TCSADRAIN, &raw);
    send_window_size(job);
}

/* Forwards one read of standard input to the job. Returns false at the end of the input. */
static bool forward_input(int job) {
    char bytes[PACKET_BYTES];
    ssize_t count = read(0, bytes, sizeof bytes);
    if (count < 0 && errno == EINTR) return true;
    if (count <= 0) {
        send_packet(job, PACKET_EOF, "", 0);
        return false;
    }
    const char *detach_at = is_raw ? memchr(bytes, DETACH_KEY, (size_t)count) : NULL;
    if (detach_at != NULL) count = detach_at - bytes;
    if (count > 0) send_packet(job, PACKET_INPUT, bytes, (size_t)count);
    if (detach_at != NULL) exit(0);
    return true;
}

static void write_all(int fd, const char *bytes, size_t size) {
    while (size > 0) {
        ssize_t count = write(fd, bytes, size);
        if (count < 0 && errno != EINTR) die(EXIT_REFUSED, "cannot write: %m");
        if (count < 0) continue;
        bytes += count;
        size -= (size_t)count;
    }
}

static void receive_packet(int job) {
    char packet[PACKET_BYTES + 1];
    int status;
    ssize_t size = recv(job, packet, sizeof packet, 0);
    /* A holder that exits with unread input causes one ECONNRESET, ahead of the packets that are still
     * queued. */
    if (size < 0 && (errno == EINTR || errno == ECONNRESET)) return;
    if (size <= 0) die(EXIT_REFUSED, "detached: another client attached to the job, or the job exited");
    switch (packet[0]) {
    case PACKET_TERMINAL:
        enter_raw_mode(job);
        if (is_raw) dprintf(2, "(press Ctrl-] to detach)\r\n");
        break;
    case PACKET_STDOUT: write_all(1, packet + 1, (size_t)size - 1); break;
    case PACKET_STDERR: write_all(2, packet + 1, (size_t)size - 1); break;
    case PACKET_STATUS:
        memcpy(&status, packet + 1, sizeof status);
        exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
    default: break;
    }
}

void attach_to_job(const char *path) {
    int job = connect_to_job(path);
    sigset_t resized;
    sigemptyset(&resized);
    sigaddset(&resized, SIGWINCH);
    sigprocmask(SIG_BLOCK, &resized, NULL);
    struct pollfd pollfds[] = {{.fd = job, .events = POLLIN},
                               {.fd = 0, .events = POLLIN},
                               {.fd = signalfd(-1, &resized, SFD_CLOEXEC), .events = POLLIN}};
    receive_packet(job); /* the first packet says whether the job has a terminal */
    /* Input is read only when it can be sent without blocking, because the job may be waiting to write. */
    for (bool has_input = true, can_send = false;;) {
        struct signalfd_siginfo info;
        pollfds[0].events = can_send ? POLLIN : POLLIN | POLLOUT;
        pollfds[1].fd = has_input && can_send ? 0 : -1;
        if (poll(pollfds, 3, -1) < 0) continue;
        if (pollfds[2].revents != 0 && read(pollfds[2].fd, &info, sizeof info) > 0) send_window_size(job);
        if ((pollfds[0].revents & ~POLLOUT) != 0) receive_packet(job);
        if (pollfds[1].revents != 0) has_input = forward_input(job);
        can_send = can_send ? pollfds[1].revents == 0 : (pollfds[0].revents & POLLOUT) != 0;
    }
}
