/* Relays the guests' kill(2) calls to the agent, and other calls to a worker. See kill-relay.h. */
#include "guests/init/kill-relay.h"

#include "base/agent/agent-connection.h"
#include "base/io/passed-descriptor.h"
#include "base/io/root-socket.h"
#include "base/process/daemon.h"
#include "base/process/proc.h"
#include "guests/common/notify-filter.h"
#include "guests/init/flock-worker.h"
#include "sandbox/common/guest-cgroup.h"

#include <errno.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* Linux 6.6. Flag 1 wakes krg-init on the caller's CPU, which leaves a signal less time to interrupt. */
#define SET_LISTENER_FLAGS _IOW('!', 4, uint64_t)

/* A tree with MAX_CALLS_PER_FILTER unanswered calls must wait, so that the tree cannot fill the memory. */
enum { MAX_FILTERS = 16384, MAX_CALLS_PER_FILTER = 256, MAX_SIGNAL_NUMBER = 64 };
enum { WATCH_OWN = AGENT_POLLS, WATCH_NEW_FILTERS, WATCH_FILTERS };

/* A call that waits for the agent or for the filter's worker. */
struct call {
    struct call *next;
    uint64_t notification;
    bool is_for_worker; /* otherwise kill(2), with the following members */
    KillCall message;
    bool is_sent;
};

struct filter {
    int fd;           /* -1: closed */
    bool is_listener; /* otherwise `fd` is the connection on which the listener arrives */
    int worker;       /* the socket of flock-worker.h; -1: no worker */
    int call_count;
    struct call *calls;
};

static struct agent agent = {.listener = -1, .connection.fd = -1};
static struct filter filters[MAX_FILTERS];
static int filter_count, filter_socket = -1;

bool start_kill_relay(void) {
    if (!can_install_notify_filter()) return false;
    raise_descriptor_limit();
    filter_socket = listen_abstract(getenv("KRG_FILTER_ADDRESS"));
    if (filter_socket >= 0) agent.listener = listen_abstract(getenv("KRG_ADDRESS"));
    return agent.listener >= 0;
}

/* `result` is 0, an errno value, or PERFORM_LOCALLY. The kernel ignores the answer if the caller was killed.
 */
static void answer(const struct filter *filter, uint64_t notification, int result) {
    struct seccomp_notif_resp response = {.id = notification};
    if (result == PERFORM_LOCALLY) response.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    else response.error = -result;
    ioctl(filter->fd, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

static void finish_call(struct filter *filter, struct call **link, int result) {
    struct call *call = *link;
    answer(filter, call->notification, result);
    *link = call->next;
    filter->call_count--;
    free(call);
}

static void add_call(struct filter *filter, struct call *call) {
    call->next = filter->calls;
    filter->calls = call;
    filter->call_count++;
}

static void pass_to_worker(struct filter *filter, const struct seccomp_notif *notification) {
    const struct flock_request request = {.notification = notification->id,
                                          .tid = (pid_t)notification->pid,
                                          .fd = (int)notification->data.args[0],
                                          .concerns_root = notification->data.nr != SYS_flock};
    struct call *call = malloc(sizeof *call);
    if (filter->worker < 0) filter->worker = start_flock_worker(MAX_CALLS_PER_FILTER);
    if (call == NULL || send(filter->worker, &request, sizeof request, MSG_DONTWAIT | MSG_NOSIGNAL) < 0) {
        free(call);
        answer(filter, notification->id, ENOLCK);
        return;
    }
    *call = (struct call){.notification = notification->id, .is_for_worker = true};
    add_call(filter, call);
}

/* Fails the worker's pending calls. The next call starts a new worker. */
static void close_worker(struct filter *filter) {
    for (struct call **link = &filter->calls; *link != NULL;)
        if ((*link)->is_for_worker) finish_call(filter, link, ENOLCK);
        else link = &(*link)->next;
    if (filter->worker >= 0) close(filter->worker);
    filter->worker = -1;
}

static void receive_worker_result(struct filter *filter) {
    struct flock_request reply;
    if (recv(filter->worker, &reply, sizeof reply, MSG_DONTWAIT) != sizeof reply) return close_worker(filter);
    for (struct call **link = &filter->calls; *link != NULL; link = &(*link)->next)
        if ((*link)->notification == reply.notification) return finish_call(filter, link, reply.result);
}

static void send_call(struct call *call) {
    call->is_sent = is_connected(&agent.connection);
    agent_queue(&agent, FRAME_KILL_CALL, &call->message);
}

/* A stand-in only has the PID of a process at home. The filter allows the calls for the tree's own parent. */
static bool is_local_process(pid_t pid) {
    char name[32];
    return kill(pid, 0) == 0 &&
           (read_proc(pid, "comm", name, sizeof name) <= 0 || strcmp(name, "krg-stand-in\n") != 0);
}

static char status_text[1 << 20]; /* a list of 65,536 groups precedes NSpid */

/*
 * A signal would be lost in a copy of a process that a migration then discards. Such a copy is frozen or
 * traced by CRIU, and the agent knows whether the reason is a migration.
 */
static bool may_be_migrating(pid_t pid) {
    if (!is_connected(&agent.connection)) return false;
    /* CRIU attaches before it thaws the cgroup, and freezes the cgroup again before it detaches. */
    if (is_being_frozen((uint32_t)pid)) return true;
    if (read_proc(pid, "status", status_text, sizeof status_text) <= 0) return true;
    return strstr(status_text, "\nTracerPid:\t0\n") == NULL || is_being_frozen((uint32_t)pid);
}

enum caller { CALLER_UNKNOWN, CALLER_NESTED, CALLER_IDENTIFIED };

/*
 * Fills in the caller's process and real user. The result is valid only if the thread still waits afterward.
 * Reads only the status, because the stat and the links of a process can wait for an execve(2) indefinitely.
 */
static enum caller identify_caller(pid_t tid, KillCall *message) {
    enum { TICKS_PER_S = 100, NS_PER_TICK = 10000000 };
    char *text = status_text;
    struct timespec now;
    char separator;
    if (read_proc(tid, "status", text, sizeof status_text) <= 0) return CALLER_UNKNOWN;
    const char *process = strstr(text, "\nTgid:"), *users = strstr(text, "\nUid:"),
               *pids = strstr(text, "\nNSpid:");
    if (process == NULL || users == NULL || pids == NULL ||
        sscanf(process, "\nTgid: %u", &message->pid) != 1 || sscanf(users, "\nUid: %u", &message->uid) != 1 ||
        sscanf(pids, "\nNSpid: %*u%c", &separator) != 1)
        return CALLER_UNKNOWN;
    clock_gettime(CLOCK_BOOTTIME, &now);
    message->call_ticks = now.tv_sec * TICKS_PER_S + now.tv_nsec / NS_PER_TICK;
    return separator == '\n' ? CALLER_IDENTIFIED : CALLER_NESTED;
}

static void receive_call(struct filter *filter) {
    static uint32_t last_id;
    struct seccomp_notif notification = {0};
    if (ioctl(filter->fd, SECCOMP_IOCTL_NOTIF_RECV, &notification) != 0) return;
    if (notification.data.nr != SYS_kill) return pass_to_worker(filter, &notification);
    const pid_t tid = (pid_t)notification.pid;
    KillCall message = *CONTROL(kill_call, .id = ++last_id, .target = (uint32_t)notification.data.args[0],
                                .signal = (uint32_t)notification.data.args[1]);
    const pid_t target = (pid_t)message.target;
    const bool is_local = message.signal > MAX_SIGNAL_NUMBER ||
                          (is_local_process(target) && (message.signal == 0 || !may_be_migrating(target)));
    const enum caller caller = is_local ? CALLER_UNKNOWN : identify_caller(tid, &message);
    /* In a nested PID namespace, the target is no cluster-wide PID. */
    if (is_local || caller == CALLER_NESTED) {
        answer(filter, notification.id, PERFORM_LOCALLY);
        return;
    }
    const bool is_identified =
        caller == CALLER_IDENTIFIED && ioctl(filter->fd, SECCOMP_IOCTL_NOTIF_ID_VALID, &notification.id) == 0;
    struct call *call = is_identified ? malloc(sizeof *call) : NULL;
    if (call == NULL) {
        answer(filter, notification.id, EIO);
        return;
    }
    *call = (struct call){.notification = notification.id, .message = message};
    add_call(filter, call);
    send_call(call);
}

static void handle_agent_frame(void *context, const struct frame *frame) {
    (void)context;
    KillResult *result = frame->type == FRAME_KILL_RESULT ? UNPACK(kill_result, frame) : NULL;
    for (struct filter *filter = filters; result != NULL && filter < filters + filter_count; filter++)
        for (struct call **link = &filter->calls; *link != NULL; link = &(*link)->next)
            if (!(*link)->is_for_worker && (*link)->message.id == result->id) {
                finish_call(filter, link, result->has_error ? (int)result->error : PERFORM_LOCALLY);
                break;
            }
    free_control(result);
}

/* The previous agent may or may not have sent a signal. Such a call fails, instead of signaling twice. */
static void resend_calls(struct filter *filter) {
    for (struct call **link = &filter->calls; *link != NULL;) {
        if ((*link)->is_sent && (*link)->message.signal != 0) {
            finish_call(filter, link, EIO);
            continue;
        }
        if (!(*link)->is_for_worker) send_call(*link);
        link = &(*link)->next;
    }
}

static void receive_listener(struct filter *filter) {
    char byte;
    int listener;
    if (receive_with_fd(filter->fd, &byte, sizeof byte, &listener) == 0 && listener >= 0) {
        ioctl(listener, SET_LISTENER_FLAGS, 1UL);
        send(filter->fd, &byte, sizeof byte, MSG_NOSIGNAL);
    }
    close(filter->fd);
    *filter = (struct filter){.fd = listener, .is_listener = true, .worker = -1};
}

/* A listener reports a hangup when the last process with its filter has exited. */
static void serve_filter(struct filter *filter, short events) {
    if (!filter->is_listener) receive_listener(filter);
    else if ((events & POLLIN) != 0) receive_call(filter);
    else if ((events & POLLHUP) != 0) {
        close_worker(filter);
        while (filter->calls != NULL) finish_call(filter, &filter->calls, EIO);
        close(filter->fd);
        filter->fd = -1;
    }
}

static void accept_filters(void) {
    for (int fd; (fd = accept_root_sender(filter_socket)) >= 0;)
        if (filter_count < MAX_FILTERS) filters[filter_count++] = (struct filter){.fd = fd, .worker = -1};
        else close(fd);
}

void poll_with_kill_relay(struct pollfd own, int timeout_ms) {
    static struct pollfd pollfds[WATCH_FILTERS + 2 * MAX_FILTERS];
    agent_watch(&agent, pollfds);
    pollfds[WATCH_OWN] = own;
    pollfds[WATCH_NEW_FILTERS] = (struct pollfd){.fd = filter_socket, .events = POLLIN};
    /* poll(2) fails with more entries than RLIMIT_NOFILE, so a filter without a worker has only one entry. */
    struct pollfd *next = pollfds + WATCH_FILTERS;
    for (int i = 0; i < filter_count; i++) {
        if (filters[i].worker >= 0) *next++ = (struct pollfd){.fd = filters[i].worker, .events = POLLIN};
        *next++ = (struct pollfd){.fd = filters[i].fd,
                                  .events = filters[i].call_count < MAX_CALLS_PER_FILTER ? POLLIN : 0};
    }
    if (poll(pollfds, (nfds_t)(next - pollfds), timeout_ms) <= 0) return;
    const bool is_new_agent = agent_receive(&agent, pollfds, handle_agent_frame, NULL);
    int kept = 0;
    next = pollfds + WATCH_FILTERS;
    for (int i = 0; i < filter_count; i++, next++) {
        if (is_new_agent) resend_calls(&filters[i]);
        if (filters[i].worker >= 0 && (next++)->revents != 0) receive_worker_result(&filters[i]);
        if (next->revents != 0) serve_filter(&filters[i], next->revents);
        if (filters[i].fd >= 0) filters[kept++] = filters[i];
    }
    filter_count = kept;
    if (pollfds[WATCH_NEW_FILTERS].revents != 0) accept_filters();
    agent_flush(&agent);
}
