/* krg-shim: parent of one body: holds the far ends of its streams, holds its restore until the agent says
 * go, reaps it and tells of its end. Goes on when the agent is gone. It stays until it is told to leave. */
#include "shim/main.h"

#include "lib/clock.h"
#include "lib/daemon.h"
#include "lib/errors.h"
#include "lib/frames.h"
#include "lib/linux-calls.h"
#include "lib/root-socket.h"
#include "lib/text-files.h"
#include "shim/guest-proc.h"
#include "shim/guest.h"
#include "shim/socket-ends.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* A shim whose agent never comes has nothing to keep. */
static const long long STARTUP_TIMEOUT_MS = 60000;

/* How often a root that is being restored is looked at. */
static const long long ROOT_POLL_INTERVAL_MS = 500;

enum { WATCH_CHILDREN, WATCH_CRIU, WATCH_LEASE, WATCH_PROCESSES };

static int fill_pollfds(struct relay *relay, struct pollfd *pollfds) {
    struct shim *shim = shim_of(relay);
    bool is_paused = shim->phase == PHASE_PAUSED; /* it waits for us */
    pollfds[WATCH_CHILDREN] = (struct pollfd){.fd = shim->children, .events = POLLIN};
    pollfds[WATCH_CRIU] = (struct pollfd){.fd = is_paused ? -1 : shim->restore.socket, .events = POLLIN};
    /* Past its end it has been looked at. */
    bool leased = shim->phase == PHASE_RUNNING && shim->lease.granted && !shim->lease.frozen;
    pollfds[WATCH_LEASE] = (struct pollfd){.fd = leased ? shim->lease.timer : -1, .events = POLLIN};
    int count = shim->guest.watched ? shim->guest.count : 0;
    for (int i = 0; i < count; i++)
        pollfds[WATCH_PROCESSES + i] =
            (struct pollfd){.fd = shim->guest.processes[i].pidfd, .events = POLLIN};
    return WATCH_PROCESSES + count;
}

static bool is_restoring(const struct shim *shim) {
    return (shim->phase == PHASE_RESTORING || shim->phase == PHASE_ABORTED) && shim->restore.criu > 0;
}

/* CRIU misses the end of a process that is killed just when it goes on to its next stage, and waits for it
 * for ever (checkpoint-restore/criu#531). Nobody else is told of that end, for CRIU traces the process. */
static void check_restoring_root(struct shim *shim) {
    if (!is_restoring(shim) || now_ms() < shim->next_root_check_ms) return;
    bool dead = is_zombie((pid_t)shim->plan.root);
    if (dead && shim->root_dead) kill(shim->restore.criu, SIGKILL); /* its end is told as its failure */
    shim->root_dead = dead;
    shim->next_root_check_ms = now_ms() + ROOT_POLL_INTERVAL_MS;
}

static void check_deadlines(struct shim *shim) {
    check_restoring_root(shim);
    if (shim->deadline_ms == 0 || now_ms() < shim->deadline_ms) return;
    if (shim->phase == PHASE_RELEASED) {
        shim->deadline_ms = 0;
        if (shim->restore.criu > 0) kill(shim->restore.criu, SIGKILL); /* its end is told as its failure */
        return;
    }
    if (shim->phase == PHASE_ABORTED) {
        guest_kill(&shim->guest);
        if (shim->restore.criu > 0) kill(shim->restore.criu, SIGKILL);
        guest_kill(&shim->guest);
    }
    exit(0);
}

static void handle_events(struct relay *relay, const struct pollfd *pollfds, int count) {
    struct shim *shim = shim_of(relay);
    struct signalfd_siginfo info;
    if (pollfds[WATCH_CHILDREN].revents != 0) {
        while (read(shim->children, &info, sizeof info) == (ssize_t)sizeof info) continue;
        reap_children(shim);
    }
    if (pollfds[WATCH_CRIU].revents != 0) handle_restore_events(shim);
    if (count > WATCH_PROCESSES) guest_poll_exits(&shim->guest);
    if (!relay->paused) {
        pty_work(&shim->ends.pty);
        guest_record_output_ends(&shim->guest, &shim->ends, &relay->streams);
        if (shim->phase == PHASE_RUNNING)
            demands_work(&shim->demands, &shim->plan, &shim->ends, &relay->streams);
    }
    if (shim->phase == PHASE_RUNNING) lease_enforce(&shim->lease, &shim->plan);
    check_deadlines(shim);
}

static int min_timeout(int a, int b) {
    if (a < 0 || b < 0) return a < 0 ? b : a;
    return a < b ? a : b;
}

static long long timeout_us(struct relay *relay) {
    struct shim *shim = shim_of(relay);
    int timeout =
        relay->paused ? -1 : min_timeout(pty_timeout_ms(&shim->ends.pty), guest_timeout_ms(&shim->guest));
    long long remaining_ms = shim->deadline_ms - now_ms();
    if (shim->deadline_ms != 0) timeout = min_timeout(timeout, remaining_ms < 0 ? 0 : (int)remaining_ms);
    if (is_restoring(shim)) timeout = min_timeout(timeout, (int)ROOT_POLL_INTERVAL_MS);
    if (relay->streams.linked && !relay->paused)
        timeout = min_timeout(timeout, lease_timeout_ms(&shim->lease));
    long long demand_timeout_us =
        shim->phase == PHASE_RUNNING ? demands_timeout_us(&shim->demands, &relay->streams) : -1;
    if (timeout < 0) return demand_timeout_us;
    return demand_timeout_us >= 0 && demand_timeout_us < timeout * 1000LL ? demand_timeout_us
                                                                          : timeout * 1000LL;
}

static void handle_peer_hello(struct relay *relay, uint32_t last_signal_seq) {
    (void)last_signal_seq; /* a deputy receives no signals */
    guest_rewind(&shim_of(relay)->guest);
    pty_rewind(&shim_of(relay)->ends.pty);
    demands_rewind(&shim_of(relay)->demands);
}

static void send_before_data(struct relay *relay) {
    struct shim *shim = shim_of(relay);
    send_phase(shim);
    /* Whoever detached the body kills it here. */
    if (!relay->paused) guest_send_status(&shim->guest, relay);
}

static void send_after_data(struct relay *relay) {
    struct shim *shim = shim_of(relay);
    if (relay->paused) return;
    while (pty_send(&shim->ends.pty, relay)) send_streams(&relay->streams, &relay->connection);
    if (relay->streams.linked) lease_renew(&shim->lease, &relay->connection);
    demands_send(&shim->demands, relay);
    guest_send_events(&shim->guest, relay);
}

/* An agent that is gone changes nothing: the next one hears where things stand and decides. */
static void handle_connection_change(struct relay *relay, bool is_up) {
    struct shim *shim = shim_of(relay);
    bool failure_reported = shim->phase == PHASE_FAILED && shim->phase_sent;
    if (!is_up && failure_reported) exit(0);
    if (!is_up && shim->phase == PHASE_IDLE) abort_guest(shim); /* the next agent does not know of it */
    if (shim->phase == PHASE_IDLE) shim->deadline_ms = 0;
    shim->phase_sent = false;
    for (int i = 0; i < shim->guest.count; i++) shim->guest.processes[i].status_sent = false;
}

static const struct relay_role ROLE = {
    .watch = fill_pollfds,
    .work = handle_events,
    .timeout_us = timeout_us,
    .frame = handle_shim_frame,
    .hello = handle_peer_hello,
    .send_before = send_before_data,
    .send_after = send_after_data,
    .connected = handle_connection_change,
};

static void open_child_signalfd(struct shim *shim) {
    sigset_t all, children;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    sigemptyset(&children);
    sigaddset(&children, SIGCHLD);
    shim->children = signalfd(-1, &children, SFD_CLOEXEC | SFD_NONBLOCK);
}

static int listen_or_die(void) {
    int fd = listen_at_env_address();
    if (fd < 0)
        die(EXIT_REFUSED, "cannot listen: %s",
            errno == EADDRINUSE ? "a shim is already running" : strerror(errno));
    return fd;
}

int main(int argc, char **argv) {
    static struct shim shim;
    long pid, generation, shim_pid = 0;
    program_name = "krg-shim";
    if (argc < 3 || argc > 4 || !parse_number(argv[1], 2, 4194304, &pid) ||
        !parse_number(argv[2], 0, INT32_MAX, &generation) ||
        (argc == 4 && !parse_number(argv[3], 0, 4194304, &shim_pid)))
        die(EXIT_USAGE, "usage: krg-shim PID GENERATION [SHIM_PID]");
    int listener = listen_or_die();
    daemonize_with_pid(listener, (pid_t)shim_pid);
    open_child_signalfd(&shim);
    shim.restore.socket = -1;
    shim.deadline_ms = now_ms() + STARTUP_TIMEOUT_MS;
    relay_prepare(&shim.relay, &ROLE, listener, (uint32_t)pid);
    relay_run(&shim.relay);
}

/* What the agent asks for and what CRIU answers, phase by phase. Nothing runs without GO. */

/* How long CRIU may take to clean up after a veto, and how long a shim that failed waits for its agent to
 * hear it. */
static const long long ABORT_TIMEOUT_MS = 30000;
static const long long FAILURE_REPORT_TIMEOUT_MS = 60000;
/* How long CRIU may take to finish without the root. */
static const long long DEAD_ROOT_TIMEOUT_MS = 1000;

static void enter_phase(struct shim *shim, enum phase phase, long long timeout_ms) {
    shim->phase = phase;
    shim->phase_sent = false;
    shim->deadline_ms = timeout_ms == 0 ? 0 : now_ms() + timeout_ms;
}

static void fail_restore(struct shim *shim, int status, const char *message) {
    abort_restore(&shim->restore);
    internal_ptys_close(&shim->own);
    shim->failure_status = status;
    snprintf(shim->failure_text, sizeof shim->failure_text, "%s", message);
    enter_phase(shim, PHASE_FAILED, FAILURE_REPORT_TIMEOUT_MS);
}

void send_phase(struct shim *shim) {
    struct connection *connection = &shim->relay.connection;
    unsigned char payload[4];
    if (shim->phase_sent) return;
    shim->phase_sent = true;
    write_u32(payload, shim->phase == PHASE_FAILED ? (uint32_t)shim->failure_status : shim->plan.root);
    switch (shim->phase) {
    case PHASE_PAUSED: queue_frame(connection, FRAME_PAUSED, payload, sizeof payload, NULL, 0); break;
    case PHASE_RUNNING:
    case PHASE_DETACHED: queue_frame(connection, FRAME_RUNNING, payload, sizeof payload, NULL, 0); break;
    case PHASE_FAILED:
        queue_frame(connection, FRAME_FAILED, payload, sizeof payload, shim->failure_text,
                    strlen(shim->failure_text));
        break;
    default: break;
    }
}

void abort_guest(struct shim *shim) {
    bool idle = shim->phase == PHASE_IDLE;
    if ((idle && shim->restore.criu == 0) || shim->phase == PHASE_FAILED) exit(0);
    if (shim->plan.is_launch) guest_kill(&shim->guest); /* nobody else cleans up after it */
    if (!idle && shim->phase != PHASE_RESTORING && shim->phase != PHASE_PAUSED) return;
    if (idle) kill(shim->restore.criu, SIGKILL); /* it may not have come to the point where it listens */
    abort_restore(&shim->restore);
    internal_ptys_close(&shim->own);
    enter_phase(shim, PHASE_ABORTED, ABORT_TIMEOUT_MS);
}

/* Before the body is frozen: what can be done without it. */
static void handle_plan(struct shim *shim, const struct frame *frame) {
    if (shim->phase != PHASE_IDLE || shim->restore.criu != 0 || shim->plan.is_launch) return;
    /* The body's own terminals first: their numbers are given, those of the channels are not. */
    bool ok = parse_plan(frame, &shim->plan) && validate_plan(&shim->plan) &&
              internal_ptys_create(&shim->own, &shim->plan) &&
              make_ends(&shim->ends, &shim->plan, &shim->relay.streams) &&
              (shim->plan.is_launch || start_criu(&shim->restore, &shim->plan, &shim->ends, &shim->own));
    if (ok) queue_frame(&shim->relay.connection, FRAME_PLANNED, NULL, 0, NULL, 0);
    else fail_restore(shim, -1, failure());
}

static void handle_start(struct shim *shim, const struct frame *frame) {
    if (shim->phase != PHASE_IDLE) return;
    enter_phase(shim, PHASE_RESTORING, 0);
    bool ok = parse_plan(frame, &shim->plan) && validate_start(&shim->plan) &&
              apply_state(&shim->saved, &shim->relay.streams);
    if (ok) {
        internal_ptys_resize(&shim->own, &shim->plan);
        guest_prepare(&shim->guest, &shim->plan);
        apply_socket_options(&shim->ends, &shim->plan);
        if (!shim->plan.is_launch) close_guest_ends(&shim->ends); /* CRIU has its own */
        ok = shim->plan.is_launch ? begin_launch(&shim->restore, &shim->plan, &shim->ends)
                                  : request_restore(&shim->restore, &shim->plan);
    }
    if (!ok) fail_restore(shim, -1, failure());
}

static void handle_release(struct shim *shim) {
    /* Whoever asks again did not hear the answer. */
    if (shim->phase == PHASE_RUNNING) shim->phase_sent = false;
    if (shim->phase != PHASE_PAUSED) return;
    if (!release_guest(&shim->restore)) return; /* CRIU is gone: its end says why */
    enter_phase(shim, PHASE_RELEASED, 0);
}

/* The agent wants to know now, so what has not been looked at yet counts. */
static void confirm_paused(struct shim *shim) {
    reap_children(shim);
    if (shim->phase == PHASE_PAUSED) shim->phase_sent = false;
}

static void handle_detach(struct shim *shim) {
    struct relay *relay = &shim->relay;
    if (shim->phase != PHASE_RUNNING && shim->phase != PHASE_DETACHED) return;
    if (shim->phase == PHASE_RUNNING) {
        relay->paused = true;
        relay->streams.ready = false;
        unlink_streams(&relay->streams);
        drain_streams(&shim->ends, &shim->plan, &relay->streams);
        shim->phase = PHASE_DETACHED;
    }
    send_state(relay);
}

static void handle_reattach(struct shim *shim) {
    struct relay *relay = &shim->relay;
    if (shim->phase != PHASE_DETACHED) return;
    for (int i = 0; i < relay->streams.count; i++) relay->streams.channels[i].receiver.drained = 0;
    relay->paused = false;
    relay->streams.ready = true;
    shim->phase = PHASE_RUNNING;
}

void handle_shim_frame(struct relay *relay, const struct frame *frame) {
    struct shim *shim = shim_of(relay);
    switch (frame->type) {
    case FRAME_STATE:
        if (shim->phase == PHASE_IDLE) store_state_frame(&shim->saved, frame);
        break;
    case FRAME_PLAN: handle_plan(shim, frame); break;
    case FRAME_PROGRAM:
        if (shim->phase == PHASE_IDLE) add_program(frame, &shim->plan);
        break;
    case FRAME_START: handle_start(shim, frame); break;
    case FRAME_PAUSED: confirm_paused(shim); break;
    case FRAME_RELEASE: handle_release(shim); break;
    case FRAME_ABORT: abort_guest(shim); break;
    case FRAME_DETACH: handle_detach(shim); break;
    case FRAME_REATTACH: handle_reattach(shim); break;
    case FRAME_QUIT: exit(0);
    case FRAME_DEPUTIES: guest_handle_deputies(&shim->guest, frame); break;
    case FRAME_GROUP_SIGNAL:
    case FRAME_SIGNAL: guest_handle_signal(&shim->guest, &shim->plan, &shim->ends.pty, relay, frame); break;
    case FRAME_STOP:
        guest_handle_stop(&shim->guest, &shim->plan, &shim->ends.pty, &relay->streams, frame);
        break;
    case FRAME_LEASE: lease_handle(&shim->lease, &shim->plan, frame); break;
    case FRAME_TTY: pty_handle(&shim->ends.pty, frame); break;
    default: break;
    }
}

static void report_criu_failure(struct shim *shim, int status, const char *summary) {
    char log_error[512], message[700];
    read_log_error(&shim->plan, log_error, sizeof log_error);
    snprintf(message, sizeof message, "%s%s%s", summary, log_error[0] == '\0' ? "" : ": ", log_error);
    guest_kill(&shim->guest);
    fail_restore(shim, status, message);
}

static void enter_running(struct shim *shim) {
    enter_phase(shim, PHASE_RUNNING, 0);
    shim->relay.streams.ready = true;
    shim->relay.streams.hello_due = shim->relay.streams.linked;
    guest_watch(&shim->guest);
}

void handle_restore_events(struct shim *shim) {
    if (shim->restore.socket < 0) return;
    enum restore_event event = read_restore_event(&shim->restore);
    if (event == RESTORE_RESUMED && shim->phase == PHASE_RELEASED) enter_running(shim);
    if (event == RESTORE_FAILED && shim->phase == PHASE_RESTORING)
        fail_restore(shim, -1, shim->restore.launch_error);
    if (event != RESTORE_PAUSED || shim->phase != PHASE_RESTORING) return;
    for (int i = 0; i < shim->plan.sched_attribute_count; i++)
        apply_sched_attributes(shim->plan.sched_attributes[i]);
    enter_phase(shim, PHASE_PAUSED, 0);
    shim->ends.pty.guest_group = getpgid((pid_t)shim->plan.root);
    pty_update_foreground(&shim->ends.pty);
    internal_ptys_close(&shim->own);
    adopt_guest_files(&shim->plan, &shim->relay.streams);
    chown_ends(&shim->ends, &shim->relay.streams, shim->plan.root);
}

/* What it said before it ended may not have been read. */
static void handle_criu_exit(struct shim *shim, int status) {
    int code = WIFEXITED(status) ? WEXITSTATUS(status) : -1;
    shim->restore.criu = 0;
    handle_restore_events(shim);
    if (shim->phase == PHASE_IDLE) exit(0); /* a shim that was never used; the agent starts another one */
    if (shim->phase == PHASE_ABORTED) {
        guest_kill(&shim->guest);
        exit(0);
    }
    if (shim->phase == PHASE_RUNNING || shim->phase == PHASE_DETACHED) {
        abort_restore(&shim->restore); /* nothing is left to ask */
    } else if (status == 0) {
        /* The body may run though nobody said so. */
        report_criu_failure(shim, code, "criu exited without waiting for permission to resume");
    } else {
        report_criu_failure(shim, code, WIFEXITED(status) ? "criu failed" : "criu was killed");
    }
}

/* One that begins here has nobody who would tell of its end. Let go, it was killed before it was the
 * command, or is it: its end is its status. */
static void handle_launch_exit(struct shim *shim) {
    if (shim->phase == PHASE_ABORTED) exit(0);
    if (shim->phase == PHASE_RESTORING || shim->phase == PHASE_PAUSED)
        fail_restore(shim, -1, "the process was killed before it started");
}

/* CRIU would wait for ever for a root that was killed before it ran, if it were told to go on. */
static void handle_root_exit(struct shim *shim) {
    handle_restore_events(shim);
    if (shim->plan.is_launch) {
        handle_launch_exit(shim);
        return;
    }
    if (shim->phase == PHASE_PAUSED) abort_restore(&shim->restore);
    if (shim->phase == PHASE_RELEASED) shim->deadline_ms = now_ms() + DEAD_ROOT_TIMEOUT_MS;
}

void reap_children(struct shim *shim) {
    int status;
    pid_t root = (pid_t)shim->plan.root;
    for (;;) {
        pid_t pid = waitpid(-1, &status, WNOHANG | WUNTRACED | WCONTINUED | __WALL);
        if (pid < 0 && errno == EINTR) continue;
        if (pid <= 0) return;
        if (pid == root && root != 0) guest_root_changed(&shim->guest, status);
        if (pid == root && root != 0 && shim->guest.processes[0].exited) handle_root_exit(shim);
        if (pid == shim->restore.criu && !WIFSTOPPED(status) && !WIFCONTINUED(status))
            handle_criu_exit(shim, status);
    }
}
