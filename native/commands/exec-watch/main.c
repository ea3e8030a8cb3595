/*
 * krg-exec-watch KRGRUN: intercepts execve calls on this node with fanotify, to start programs on other nodes
 * transparently. The agent (krgd) starts this program and answers its placement queries on descriptor 3. A
 * program chosen for another node is redirected to krgrun, which performs the remote launch.
 *
 * Processes without krg's DISTANT_FORK capability continue immediately. Interception fails open: the kernel
 * allows every pending execve when this process exits. See docs/design/remote-exec.md.
 */
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "commands/exec-watch/exec-watch.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/fanotify.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    TAG_FANOTIFY = 1,
    TAG_AGENT,
    TAG_MOUNTS,
    TAG_CHILDREN,
    TAG_WATCHDOG,
    TAG_WATCHDOG_EXIT,
    TAG_PROCESS_EXIT
};
enum { MAX_EVENTS = 64, EVENT_BYTES = 8192, MAX_SCRIPTS = 64, FLUSH_INTERVAL_MS = 100 };
static const uint64_t PROCESS_EXIT_TAG = (uint64_t)TAG_PROCESS_EXIT << 32;

static int fanotify, epoll_fd;
static pid_t scripts[MAX_SCRIPTS]; /* processes whose next event is for a script's interpreter */
static size_t next_script;

static void allow_exec(int event) {
    struct fanotify_response response = {.fd = event, .response = FAN_ALLOW};
    while (write(fanotify, &response, sizeof response) < 0 && errno == EINTR) continue;
    close(event);
}

/*
 * Tracks a process for which a placement query was sent. The agent's scheduling counts such processes, so the
 * exit is reported immediately.
 */
static void track_queried_process(pid_t pid, const char *name) {
    track_process(epoll_fd, PROCESS_EXIT_TAG, pid, name, true);
}

static bool is_interpreter_of_script(pid_t pid) {
    for (size_t i = 0; i < MAX_SCRIPTS; i++) {
        if (scripts[i] != pid) continue;
        scripts[i] = 0;
        return true;
    }
    return false;
}

/*
 * Handles an execve by krgrun. krgrun executes either its command, locally, or krg-deputy, the relay for a
 * command that was launched on another node.
 */
static void handle_exec_from_krgrun(pid_t pid, const char *name) {
    bool is_remote = strcmp(name, "krg-deputy") == 0;
    long elapsed_ms = is_remote ? mark_process_remote(pid) : -1;
    if (elapsed_ms >= 0)
        queue_for_agent(FRAME_EXEC_LAUNCHED, CONTROL(exec_launched, .pid = pid, .elapsed_ms = elapsed_ms));
    if (!is_remote && !is_tracked(pid)) track_process(epoll_fd, PROCESS_EXIT_TAG, pid, name, false);
}

/*
 * For most programs of non-root users, the name alone rules out a query, which saves a round trip to the
 * memory reader, the helper process that reads the execve arguments from the calling process's memory.
 */
static bool can_run_remotely(uid_t user, pid_t pid, enum file_kind kind, char name[NAME_BYTES]) {
    if ((kind != KIND_PROGRAM && kind != KIND_SCRIPT) || !is_single_threaded(pid)) return false;
    if (user == 0) return inspect_execve(pid, kind, name);
    return (is_interpreter(name) || should_query_agent(name)) && inspect_user_execve(user, pid, kind, name);
}

/*
 * Handles one fanotify event. Returns true if the execve must wait for the agent's placement decision, and
 * false if the caller should allow the execve now.
 */
static bool handle_exec_event(pid_t pid, int event) {
    struct pending_exec exec = {.pid = pid, .event = event};
    uid_t user;
    if (pid <= 0 || !has_distant_fork(pid) || !read_process_uid(pid, &user)) return false;
    enum file_kind kind = user == 0 ? classify_executable(event) : classify_user_executable(user, event);
    bool is_script_interpreter = is_interpreter_of_script(pid);
    /* An unknown file may be a script, whose interpreter must not be taken for the program. */
    if (kind == KIND_SCRIPT || kind == KIND_UNKNOWN) scripts[next_script++ % MAX_SCRIPTS] = pid;
    if (is_script_interpreter) return false;
    read_file_name(event, exec.name);
    if (strcmp(exec.name, "krgrun") == 0) return false; /* krgrun decides the placement itself */
    if (is_krgrun(pid)) return handle_exec_from_krgrun(pid, exec.name), false;
    exec.is_script = kind == KIND_SCRIPT;
    exec.pidfd = pidfd_open(pid);
    if (!cancel_redirect(pid) && exec.pidfd >= 0 && can_run_remotely(user, pid, kind, exec.name) &&
        should_query_agent(exec.name) && request_placement(&exec))
        return true;
    if (exec.pidfd >= 0) close(exec.pidfd);
    track_process(epoll_fd, PROCESS_EXIT_TAG, pid, exec.name, false);
    return false;
}

static void read_exec_events(void) {
    static char buffer[EVENT_BYTES];
    ssize_t size = read(fanotify, buffer, sizeof buffer);
    const struct fanotify_event_metadata *event = (const void *)buffer;
    for (; FAN_EVENT_OK(event, size); event = FAN_EVENT_NEXT(event, size))
        if (event->fd >= 0 && !handle_exec_event(event->pid, event->fd)) allow_exec(event->fd);
}

static void handle_agent_frame(void *unused, const struct frame *frame) {
    (void)unused;
    if (frame->type == FRAME_EXEC_ANSWER) {
        ExecAnswer *answer = UNPACK_OR_DIE(exec_answer, frame);
        resolve_placement(answer->id, answer->runs_remotely, allow_exec, track_queried_process);
        free_control(answer);
    } else if (frame->type == FRAME_QUERY_POLICY) {
        QueryPolicy *policy = UNPACK_OR_DIE(query_policy, frame);
        set_query_policy(policy->name, policy->should_query);
        free_control(policy);
    } else if (frame->type == FRAME_CLEAR_POLICIES) {
        clear_query_policies();
    }
}

static void watch_fd(int fd, uint32_t events, uint64_t tag) {
    struct epoll_event event = {.events = events, .data.u64 = tag << 32};
    if (fd < 0 || epoll_ctl(epoll_fd, EPOLL_CTL_ADD, fd, &event) != 0)
        die(EXIT_REFUSED, "cannot wait for events: %m");
}

static int watch_children(void) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    return signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
}

static void dispatch_event(const struct epoll_event *event, int children, int mounts) {
    struct signalfd_siginfo signals[8];
    char text[4096];
    switch (event->data.u64 >> 32) {
    case TAG_FANOTIFY: return read_exec_events();
    case TAG_AGENT:
        if (!receive_from_agent(handle_agent_frame)) exit(0);
        return;
    case TAG_MOUNTS:
        while (pread(mounts, text, sizeof text, 0) < 0 && errno == EINTR) continue;
        mark_mounts(fanotify);
        return;
    case TAG_CHILDREN:
        while (read(children, signals, sizeof signals) > 0) continue;
        /* __WNOTHREAD leaves the ptrace stops to the tracer threads. */
        while (waitpid(-1, NULL, __WNOTHREAD | WNOHANG) > 0) continue;
        return poll_tracers();
    case TAG_WATCHDOG: return answer_watchdog();
    case TAG_WATCHDOG_EXIT: die(EXIT_REFUSED, "the watchdog was killed");
    default: return report_process_exit((uint32_t)event->data.u64);
    }
}

int main(int argc, char **argv) {
    struct epoll_event events[MAX_EVENTS];
    program_name = "krg-exec-watch";
    if (argc != 2) die(EXIT_USAGE, "usage: krg-exec-watch KRGRUN_PATH");
    init_tracers(argv[1]);
    int watchdog = -1, pings = start_watchdog(&watchdog);
    start_memory_reader();
    raise_priority();
    open_agent_pipe();
    /*
     * Reading an event opens the file. Without O_NONBLOCK, that would wait for any user who holds a write
     * lease on the file (F_SETLEASE). With the flag, the kernel denies that one execve, and drops the event.
     */
    fanotify = fanotify_init(FAN_CLASS_CONTENT | FAN_CLOEXEC | FAN_NONBLOCK,
                             O_RDONLY | O_NONBLOCK | O_LARGEFILE | O_CLOEXEC);
    if (fanotify < 0) die(EXIT_REFUSED, "fanotify_init: %m");
    epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    int children = watch_children(), mounts = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    watch_fd(fanotify, EPOLLIN, TAG_FANOTIFY);
    watch_fd(AGENT_FD, EPOLLIN, TAG_AGENT);
    watch_fd(children, EPOLLIN, TAG_CHILDREN);
    watch_fd(mounts, EPOLLPRI, TAG_MOUNTS);
    watch_fd(pings, EPOLLIN, TAG_WATCHDOG);
    watch_fd(watchdog, EPOLLIN, TAG_WATCHDOG_EXIT);
    if (mark_mounts(fanotify) == 0) die(EXIT_REFUSED, "cannot watch any mount with fanotify: %m");
    send_to_agent(FRAME_WATCHING, NULL);
    for (long long flushed_ms = now_ms();;) {
        int count = epoll_wait(epoll_fd, events, MAX_EVENTS,
                               has_queued_frames() || has_pending_execs() ? FLUSH_INTERVAL_MS : -1);
        for (int i = 0; i < count; i++) dispatch_event(&events[i], children, mounts);
        if (has_pending_execs()) expire_pending_execs(allow_exec, track_queried_process);
        if (now_ms() < flushed_ms + FLUSH_INTERVAL_MS) continue;
        flush_agent_pipe();
        flushed_ms = now_ms();
    }
}
