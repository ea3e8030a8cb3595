/*
 * The server of krg-job-streams, which holds the other ends of the standard streams of a job that was
 * restarted after a reboot. One client at a time can attach (attach.c).
 *
 * While no client is attached, the job's reads block. Output to a pipe stays in the pipe, and the job blocks
 * when the pipe is full. Of the output to a terminal, only the most recent part is kept, like the scrollback
 * of a screen.
 */
#include "migration/job-streams/job.h"

#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SCROLLBACK_BYTES = 16 * PACKET_BYTES, COLLECT_TIMEOUT_MS = 24 * 3600 * 1000 };

struct packet {
    char bytes[PACKET_BYTES + 1]; /* the packet type, followed by the payload */
    size_t size;                  /* 0: no packet is pending */
};

static struct holder {
    int ends[STREAM_COUNT]; /* -1: no stream, or closed */
    bool terminal;          /* at least one stream is a terminal */
    int client;             /* -1: no client is attached */
    struct packet in, out;
    char scrollback[SCROLLBACK_BYTES]; /* recent terminal output */
    size_t scrollback_length;
    int status;
    bool exited;
} holder;

static bool is_terminal(int fd) {
    int number;
    return fd >= 0 && ioctl(fd, TIOCGPTN, &number) == 0;
}

/*
 * Returns the descriptor from which to read the job's output for `stream`, or -1 if there is none. A terminal
 * that serves several streams is returned only for the first stream.
 */
static int output_fd(int stream) {
    int fd = holder.ends[stream];
    for (int i = 0; i < stream; i++)
        if (holder.ends[i] == fd) return -1;
    return stream > 0 || is_terminal(fd) ? fd : -1;
}

static void drop_client(void) {
    if (holder.client >= 0) close(holder.client);
    holder.client = -1;
    holder.out.size = 0;
}

/*
 * Sends a packet to the client. Returns false if the socket is full, in which case the packet stays in
 * `holder.out`.
 */
static bool send_packet(char type, const void *bytes, size_t size) {
    holder.out.bytes[0] = type;
    if (bytes != holder.out.bytes + 1) memcpy(holder.out.bytes + 1, bytes, size);
    holder.out.size = size + 1;
    if (send(holder.client, holder.out.bytes, holder.out.size, MSG_NOSIGNAL) < 0 &&
        (errno == EAGAIN || errno == EINTR))
        return false;
    holder.out.size = 0;
    return true;
}

static void append_scrollback(const char *bytes, size_t size) {
    size_t retained = size > SCROLLBACK_BYTES                              ? 0
                      : holder.scrollback_length + size > SCROLLBACK_BYTES ? SCROLLBACK_BYTES - size
                                                                           : holder.scrollback_length;
    memmove(holder.scrollback, holder.scrollback + holder.scrollback_length - retained, retained);
    memcpy(holder.scrollback + retained, bytes, size);
    holder.scrollback_length = retained + size;
}

static void accept_client(int listener) {
    int client = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (client < 0) return;
    drop_client();
    holder.client = client;
    holder.in.size = 0;
    send_packet(holder.terminal ? PACKET_TERMINAL : PACKET_PIPES, "", 0);
    for (size_t at = 0; at < holder.scrollback_length; at += PACKET_BYTES)
        send_packet(PACKET_STDOUT, holder.scrollback + at,
                    holder.scrollback_length - at < PACKET_BYTES ? holder.scrollback_length - at
                                                                 : PACKET_BYTES);
    holder.scrollback_length = 0;
}

/* Forwards one read of output to the client or the scrollback. Returns false at the end of the stream. */
static bool forward_output(int stream) {
    char *bytes = holder.out.bytes + 1;
    ssize_t count = read(holder.ends[stream], bytes, PACKET_BYTES);
    if (count <= 0) return count < 0 && (errno == EAGAIN || errno == EINTR);
    if (holder.client >= 0) send_packet(stream == 2 ? PACKET_STDERR : PACKET_STDOUT, bytes, (size_t)count);
    else append_scrollback(bytes, (size_t)count);
    return true;
}

static void close_end(int stream) {
    int fd = holder.ends[stream];
    for (int i = 0; i < STREAM_COUNT; i++)
        if (holder.ends[i] == fd) holder.ends[i] = -1;
    if (fd >= 0) close(fd);
}

static void write_input(void) {
    ssize_t count = write(holder.ends[0], holder.in.bytes, holder.in.size);
    if (count < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (count < 0) count = (ssize_t)holder.in.size; /* the job has closed its input */
    holder.in.size -= (size_t)count;
    memmove(holder.in.bytes, holder.in.bytes + count, holder.in.size);
}

static void receive_packet(void) {
    static struct packet received;
    ssize_t size = recv(holder.client, received.bytes, sizeof received.bytes, 0);
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (size <= 0) {
        drop_client();
        return;
    }
    if (received.bytes[0] == PACKET_WINDOW_SIZE && holder.terminal && (size_t)size > sizeof(struct winsize)) {
        struct winsize window;
        memcpy(&window, received.bytes + 1, sizeof window);
        for (int i = 0; i < STREAM_COUNT; i++) ioctl(holder.ends[i], TIOCSWINSZ, &window);
    }
    if (holder.ends[0] < 0) return;
    if (received.bytes[0] == PACKET_INPUT) {
        holder.in.size = (size_t)size - 1;
        memcpy(holder.in.bytes, received.bytes + 1, holder.in.size);
    } else if (received.bytes[0] == PACKET_EOF && is_terminal(holder.ends[0])) {
        holder.in = (struct packet){.bytes = {'D' - '@'}, .size = 1};
    } else if (received.bytes[0] == PACKET_EOF) {
        close_end(0); /* only an attached client can end the job's input */
    }
}

static void reap_child(int signals, pid_t child) {
    struct signalfd_siginfo info;
    while (read(signals, &info, sizeof info) > 0) continue;
    while (waitpid(child, &holder.status, WNOHANG | WUNTRACED) == child)
        if (WIFSTOPPED(holder.status)) kill(child, SIGCONT); /* no shell exists to continue the job */
        else holder.exited = true;
}

/*
 * FIONREAD on a pty omits data that a kernel worker has yet to pass to the line discipline. poll(2) waits for
 * that worker.
 */
static bool has_unread_bytes(int fd) {
    int bytes;
    poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0);
    return ioctl(fd, FIONREAD, &bytes) == 0 && bytes > 0;
}

/* Returns whether the job has left output that a current or future client should receive. */
static bool has_pending_output(void) {
    for (int i = 0; i < STREAM_COUNT; i++)
        if (output_fd(i) >= 0 && (holder.client >= 0 || !is_terminal(output_fd(i))) &&
            has_unread_bytes(output_fd(i)))
            return true;
    return holder.out.size > 0;
}

/*
 * The child leads the terminal's session, so its death sends SIGHUP to the job. The agent recognizes that as
 * krg's failure only if this process has exited too.
 */
static bool has_hung_up_job(void) {
    return holder.exited && holder.terminal && WIFSIGNALED(holder.status);
}

_Noreturn static void finish(const char *path) {
    fcntl(holder.client, F_SETFL, 0);
    if (holder.client >= 0) send_packet(PACKET_STATUS, &holder.status, sizeof holder.status);
    /* A remaining socket tells the agent that the job has lost its streams through no fault of its own. */
    if (WIFEXITED(holder.status)) unlink(path);
    exit(WIFEXITED(holder.status) ? WEXITSTATUS(holder.status) : 128 + WTERMSIG(holder.status));
}

/*
 * Waits for events and handles them. Returns false if the job has exited and no client collected the
 * remaining output within COLLECT_TIMEOUT_MS.
 */
static bool poll_once(int listener, int signals, pid_t child) {
    bool can_send = holder.out.size == 0;
    struct pollfd pollfds[STREAM_COUNT + 4] = {
        {.fd = listener, .events = POLLIN},
        {.fd = signals, .events = POLLIN},
        {.fd = holder.client,
         .events = (short)((holder.in.size == 0 ? POLLIN : 0) | (can_send ? 0 : POLLOUT))},
        {.fd = holder.in.size > 0 ? holder.ends[0] : -1, .events = POLLOUT}};
    for (int i = 0; i < STREAM_COUNT; i++) {
        bool should_read = can_send && (holder.client >= 0 || is_terminal(output_fd(i)));
        pollfds[i + 4] = (struct pollfd){.fd = should_read ? output_fd(i) : -1, .events = POLLIN};
    }
    if (poll(pollfds, STREAM_COUNT + 4, holder.exited ? COLLECT_TIMEOUT_MS : -1) == 0) return false;
    if (pollfds[1].revents != 0) reap_child(signals, child);
    if (pollfds[3].revents != 0) write_input();
    for (int i = 0; i < STREAM_COUNT; i++)
        if (pollfds[i + 4].revents != 0 && holder.out.size == 0 && !forward_output(i)) close_end(i);
    if ((pollfds[2].revents & POLLOUT) != 0 && holder.out.size > 0)
        send_packet(holder.out.bytes[0], holder.out.bytes + 1, holder.out.size - 1);
    if ((pollfds[2].revents & ~POLLOUT) != 0) receive_packet();
    if (pollfds[0].revents != 0) accept_client(listener);
    return true;
}

/* The holder keeps UID 0, which may continue the child and remove the socket, but no capability. */
static void drop_privileges(pid_t child) {
    const struct syscall_rule rules[] = {ALLOW(accept4),
                                         ALLOW(recvfrom),
                                         ALLOW(sendto),
                                         ALLOW(wait4),
                                         ALLOW(unlink),
                                         ALLOW_IF_BOTH(kill, 0, child, 1, SIGCONT),
                                         ALLOW_IF(ioctl, 1, TIOCGPTN),
                                         ALLOW_IF(ioctl, 1, TIOCSWINSZ),
                                         ALLOW_IF(ioctl, 1, FIONREAD)};
    if (!keep_capabilities(0) || !ALLOW_ONLY_SYSCALLS(rules)) exit(EXIT_REFUSED);
}

void hold_streams(int listener, const char *path, const int ends[STREAM_COUNT], pid_t child) {
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    sigemptyset(&all);
    sigaddset(&all, SIGCHLD);
    int signals = signalfd(-1, &all, SFD_CLOEXEC | SFD_NONBLOCK);
    holder.client = -1;
    for (int i = 0; i < STREAM_COUNT; i++) {
        holder.ends[i] = ends[i];
        if (ends[i] < 0) continue;
        holder.terminal = holder.terminal || is_terminal(ends[i]);
        fcntl(ends[i], F_SETFL, fcntl(ends[i], F_GETFL) | O_NONBLOCK);
    }
    drop_privileges(child);
    reap_child(signals, child); /* a SIGCHLD from before the sigprocmask(2) was discarded */
    while ((!holder.exited || has_pending_output()) && !has_hung_up_job() &&
           poll_once(listener, signals, child))
        continue;
    finish(path);
}
