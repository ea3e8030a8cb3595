/*
 * krg-shim: the supervisor of one migrated process tree (the guest) on a remote node.
 *
 * The shim starts CRIU to restore the guest, and keeps the guest paused until the agent sends RELEASE. The
 * shim then relays the guest's streams and signals, through the agents, to the deputies that replace the
 * processes on the home node. Finally the shim reaps the guest and reports the exit.
 *
 * The shim starts as root. At START, the shim splits into a privileged monitor and an unprivileged relay, and
 * only the relay continues with the code in this file; see monitor.h.
 *
 *   krg-shim PID GENERATION [SHIM_PID [PARENT_PID UID SOCKET_PREFIX [SESSION HAS_LEADER_EXITED]]]
 *
 * Unless PARENT_PID is 0, the guest's parent is a stand-in (stand-in.h) instead of the shim itself. Unless
 * SESSION is 0, the shim starts in the session with that ID.
 *
 * The shim survives a restart of the agent, and exits when the agent sends QUIT. See
 * docs/reference/native-protocol.md for the frames.
 */
#include "guests/shim/main.h"

#include "base/agent/frames.h"
#include "base/files/text-files.h"
#include "base/io/root-socket.h"
#include "base/process/daemon.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "guests/shim/group-leader.h"
#include "guests/shim/guest.h"
#include "guests/shim/monitor-calls.h"
#include "guests/shim/monitor.h"
#include "guests/shim/socket-ends.h"
#include "guests/shim/stand-in.h"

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

/* The shim exits if no agent connects within this time. */
static const long long STARTUP_TIMEOUT_MS = 60000;

/* How often the shim checks whether the root process has died during the restore. */
static const long long ROOT_POLL_INTERVAL_MS = 500;

enum { WATCH_CHILDREN, WATCH_CRIU, WATCH_LEASE, WATCH_OFFSETS, WATCH_PROCESSES };

static int fill_pollfds(struct relay *relay, struct pollfd *pollfds) {
    struct shim *shim = shim_of(relay);
    bool is_paused = shim->phase == PHASE_PAUSED; /* CRIU is waiting for the shim's reply */
    pollfds[WATCH_CHILDREN] = (struct pollfd){.fd = shim->child_events, .events = POLLIN};
    pollfds[WATCH_CRIU] =
        (struct pollfd){.fd = is_paused || !shim->is_confined ? -1 : shim->restore.socket, .events = POLLIN};
    /* Once the lease has expired and the guest is frozen, the timer needs no further polling. */
    bool leased = shim->phase == PHASE_RUNNING && shim->lease.granted && !shim->lease.frozen;
    pollfds[WATCH_LEASE] = (struct pollfd){.fd = leased ? shim->lease.timer : -1, .events = POLLIN};
    pollfds[WATCH_OFFSETS] =
        (struct pollfd){.fd = shim->offsets.is_pending ? shim->offsets.socket : -1, .events = POLLIN};
    int count = shim->guest.watched ? shim->guest.count : 0;
    for (int i = 0; i < count; i++)
        pollfds[WATCH_PROCESSES + i] =
            (struct pollfd){.fd = shim->guest.processes[i].pidfd, .events = POLLIN};
    return WATCH_PROCESSES + count;
}

static bool is_restoring(const struct shim *shim) {
    return (shim->phase == PHASE_RESTORING || shim->phase == PHASE_ABORTED) && shim->restore.criu > 0;
}

/*
 * Kills CRIU if the root process is a zombie at two consecutive checks. CRIU misses the death of a process
 * that is killed just as CRIU enters its next stage, and then waits forever (checkpoint-restore/criu#531).
 * The shim gets no SIGCHLD for that death, because CRIU traces the process.
 */
static void check_restoring_root(struct shim *shim) {
    if (!is_restoring(shim) || now_ms() < shim->next_root_check_ms) return;
    bool dead = monitor_inspect(shim->plan.root).is_zombie;
    /* CRIU's exit is reported as a failed restore. */
    if (dead && shim->root_dead) monitor_do(MONITOR_KILL_CRIU);
    shim->root_dead = dead;
    shim->next_root_check_ms = now_ms() + ROOT_POLL_INTERVAL_MS;
}

static void check_deadlines(struct shim *shim) {
    check_restoring_root(shim);
    if (shim->deadline_ms == 0 || now_ms() < shim->deadline_ms) return;
    if (shim->phase == PHASE_RELEASED || shim->phase == PHASE_RUNNING || shim->phase == PHASE_DETACHED) {
        shim->deadline_ms = 0;
        /* Unless the guest already runs, CRIU's exit is reported as a failed restore. */
        monitor_do(MONITOR_KILL_CRIU);
        return;
    }
    if (shim->phase == PHASE_ABORTED) {
        monitor_do(MONITOR_KILL_GUEST);
        monitor_do(MONITOR_KILL_CRIU);
        monitor_do(MONITOR_KILL_GUEST);
    }
    exit(0);
}

static void handle_events(struct relay *relay, const struct pollfd *pollfds, int count) {
    struct shim *shim = shim_of(relay);
    struct signalfd_siginfo info;
    if (pollfds[WATCH_CHILDREN].revents != 0) {
        while (read(shim->child_events, &info, sizeof info) > 0) continue;
        reap_children(shim);
    }
    if (pollfds[WATCH_CRIU].revents != 0) handle_restore_events(shim);
    if (pollfds[WATCH_OFFSETS].revents != 0) collect_exchange(&shim->offsets);
    if (count > WATCH_PROCESSES) guest_poll_exits(&shim->guest);
    if (!relay->paused) {
        pty_work(&shim->ends.pty);
        guest_record_output_ends(&shim->guest, &shim->ends, &relay->streams);
        if (shim->phase == PHASE_RUNNING)
            demands_work(&shim->demands, &shim->plan, &shim->ends, &relay->streams);
    }
    if (shim->phase == PHASE_RUNNING) lease_enforce(&shim->lease);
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
    (void)last_signal_seq; /* the shim sends no signals to deputies */
    guest_rewind(&shim_of(relay)->guest);
    pty_rewind(&shim_of(relay)->ends.pty);
    demands_rewind(&shim_of(relay)->demands);
}

/* Returns a number that changes whenever the guest has written output, closed a stream, stopped or exited. */
static uint64_t count_guest_events(const struct shim *shim) {
    uint64_t count = shim->guest.stop_due;
    for (int i = 0; i < shim->relay.streams.count; i++) {
        const struct sender *sender = &shim->relay.streams.channels[i].sender;
        count += 2 * (sender_end(sender) + sender->eof);
    }
    for (int i = 0; i < shim->guest.count; i++) count += shim->guest.processes[i].exited ? 2 : 0;
    return count;
}

/* Holds back the guest's new events until the guest's earlier port changes and seeks have reached the home
 * node. */
static void order_events(struct shim *shim) {
    uint64_t events = count_guest_events(shim);
    if (events == shim->ordered_events || shim->phase != PHASE_RUNNING) return;
    shim->ordered_events = events;
    flush_frames(&shim->relay.connection); /* earlier frames, such as RUNNING, need not wait */
    if (lease_outlasts(&shim->lease, 2 * PORT_BARRIER_TIMEOUT_MS)) await_port_barrier(&shim->ports);
    exchange_offsets(&shim->offsets, EXCHANGE_OUTPUT, &shim->lease);
}

static void send_before_data(struct relay *relay) {
    struct shim *shim = shim_of(relay);
    send_phase(shim);
    order_events(shim);
    /*
     * The relay is paused while the guest migrates onward, after which the guest is killed on this node. That
     * death must not be reported as an exit.
     */
    if (relay->paused) return;
    guest_send_status(&shim->guest, relay);
    guest_send_leader(&shim->guest, &shim->ends.pty, relay);
}

static void send_after_data(struct relay *relay) {
    struct shim *shim = shim_of(relay);
    if (relay->paused) return;
    while (pty_send(&shim->ends.pty, relay)) send_streams(&relay->streams, &relay->connection);
    if (relay->streams.linked) lease_renew(&shim->lease, &relay->connection);
    demands_send(&shim->demands, relay);
    if (guest_send_events(&shim->guest, relay) &&
        exchange_offsets(&shim->offsets, EXCHANGE_EXIT, &shim->lease))
        guest_send_exits(&shim->guest, relay);
}

/*
 * Losing the agent does not affect a guest that is being restored or is running. The shim reports its state
 * again to the next agent, which decides how to proceed.
 */
static void handle_connection_change(struct relay *relay, bool is_up) {
    struct shim *shim = shim_of(relay);
    bool failure_reported = shim->phase == PHASE_FAILED && shim->phase_sent;
    if (!is_up && failure_reported) exit(0);
    /* A shim that has not received START exits, because the next agent has no record of this shim. */
    if (!is_up && shim->phase == PHASE_IDLE) abort_guest(shim);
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
    sigset_t children;
    sigemptyset(&children);
    sigaddset(&children, SIGCHLD);
    shim->child_events = signalfd(-1, &children, SFD_CLOEXEC | SFD_NONBLOCK);
}

static int listen_or_die(void) {
    int fd = listen_at_env_address();
    if (fd < 0)
        die(EXIT_REFUSED, "cannot listen: %s",
            errno == EADDRINUSE ? "a shim is already running" : strerror(errno));
    return fd;
}

/* Returns the listening socket, in the process that continues as the shim. */
static int start_daemon(const struct shim_request *request, const struct stand_in_spec *session) {
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    if (getenv(STAND_IN_VARIABLE) != NULL) {
        continue_under_stand_in(session, request);
        return INHERITED_LISTENER_FD;
    }
    int listener = listen_or_die();
    daemonize_under_stand_ins(session, request, listener);
    return listener;
}

int main(int argc, char **argv) {
    static struct shim shim;
    long pid, generation, shim_pid = 0, parent_pid = 0, uid = 0, session_id = 0, has_leader_exited = 0;
    program_name = "krg-shim";
    if ((argc != 3 && argc != 4 && argc != 7 && argc != 9) || !parse_number(argv[1], 2, 4194304, &pid) ||
        !parse_number(argv[2], 0, INT32_MAX, &generation) ||
        (argc >= 4 && !parse_number(argv[3], 0, 4194304, &shim_pid)) ||
        (argc >= 7 &&
         (!parse_number(argv[4], 0, 4194304, &parent_pid) ||
          !parse_number(argv[5], 0, UINT32_MAX - 1, &uid) || *argv[0] != '/' || *argv[6] != '/')) ||
        (argc == 9 && (!parse_number(argv[7], 0, 4194304, &session_id) ||
                       !parse_number(argv[8], 0, 1, &has_leader_exited))))
        die(EXIT_USAGE, "usage: krg-shim PID GENERATION [SHIM_PID [PARENT_PID UID SOCKET_PREFIX "
                        "[SESSION HAS_LEADER_EXITED]]]");
    const struct shim_request request = {(int32_t)pid, (int32_t)generation, (int32_t)shim_pid,
                                         (int32_t)parent_pid, (uint32_t)uid};
    shim.stand_ins = (struct stand_in_spec){argv[0], argc >= 7 ? argv[6] : NULL, (pid_t)session_id,
                                            has_leader_exited != 0};
    int listener = start_daemon(&request, &shim.stand_ins);
    open_child_signalfd(&shim);
    monitor_prepare(&shim);
    shim.restore.socket = shim.restore.log = -1;
    shim.deadline_ms = now_ms() + STARTUP_TIMEOUT_MS;
    relay_prepare(&shim.relay, &ROLE, listener, (uint32_t)pid);
    shim.relay.paused = true; /* until the shim is confined */
    relay_run(&shim.relay);
}

/*
 * The shim's state machine, driven by the agent's frames and CRIU's notifications. The guest never runs
 * before RELEASE.
 */

/*
 * How long CRIU may take to clean up after an abort, and how long a failed shim waits to deliver FAILED to
 * the agent.
 */
static const long long ABORT_TIMEOUT_MS = 30000;
static const long long FAILURE_REPORT_TIMEOUT_MS = 60000;
/* How long CRIU may take to finish after the root process has died. */
static const long long DEAD_ROOT_TIMEOUT_MS = 1000;
/*
 * How long CRIU may take to resume the guest after RELEASE, and to exit afterwards. A user who controls CRIU
 * would otherwise keep CRIU's capability for as long as the guest runs.
 */
static const long long RESUME_TIMEOUT_MS = 600000, CRIU_EXIT_TIMEOUT_MS = 2000;

static void enter_phase(struct shim *shim, enum phase phase, long long timeout_ms) {
    shim->phase = phase;
    shim->phase_sent = false;
    shim->deadline_ms = timeout_ms == 0 ? 0 : now_ms() + timeout_ms;
}

static void fail_restore(struct shim *shim, int status, const char *message) {
    abort_restore(&shim->restore);
    monitor_do(MONITOR_CANCEL_RESTORE);
    shim->failure_status = status;
    snprintf(shim->failure_text, sizeof shim->failure_text, "%s", message);
    enter_phase(shim, PHASE_FAILED, FAILURE_REPORT_TIMEOUT_MS);
}

void send_phase(struct shim *shim) {
    struct connection *connection = &shim->relay.connection;
    if (shim->phase_sent) return;
    shim->phase_sent = true;
    switch (shim->phase) {
    case PHASE_PAUSED: queue_control(connection, FRAME_PAUSED, NULL); break;
    case PHASE_RUNNING:
    case PHASE_DETACHED: queue_control(connection, FRAME_RUNNING, NULL); break;
    case PHASE_FAILED:
        queue_control(
            connection, FRAME_FAILED,
            CONTROL(shim_failure, .criu_status = shim->failure_status, .reason = shim->failure_text));
        break;
    default: break;
    }
}

void abort_guest(struct shim *shim) {
    bool idle = shim->phase == PHASE_IDLE;
    if ((idle && shim->restore.criu == 0) || shim->phase == PHASE_FAILED) exit(0);
    if (shim->plan.is_launch) monitor_do(MONITOR_KILL_GUEST); /* a launch has no CRIU to kill the process */
    if (!idle && shim->phase != PHASE_RESTORING && shim->phase != PHASE_PAUSED) return;
    if (idle) monitor_do(MONITOR_KILL_CRIU); /* CRIU may not be reading its socket yet */
    abort_restore(&shim->restore);
    monitor_do(MONITOR_CANCEL_RESTORE);
    enter_phase(shim, PHASE_ABORTED, ABORT_TIMEOUT_MS);
}

/*
 * Handles PLAN, which arrives before the process tree is frozen on the source node. Does all the work that
 * does not need the images, to shorten the downtime.
 */
static void handle_plan(struct shim *shim, const struct frame *frame) {
    if (shim->phase != PHASE_IDLE || shim->restore.criu != 0 || shim->plan.is_launch) return;
    /*
     * Create the guest's internal ptys first. They need specific numbers, whereas a channel's pty can have
     * any number.
     */
    bool ok = read_plan(frame, &shim->plan) && start_group_leader(&shim->plan, &shim->stand_ins) &&
              (shim->plan.criu.sandbox_holder == NULL ||
               open_sandbox_port_barrier(&shim->ports, shim->plan.criu.sandbox_holder)) &&
              internal_ptys_create(&shim->own, &shim->plan) &&
              make_ends(&shim->ends, &shim->plan, &shim->relay.streams) &&
              (shim->plan.is_launch || start_criu(&shim->restore, &shim->plan, &shim->ends, &shim->own)) &&
              prepare_split();
    if (ok && shim->plan.is_launch) start_port_refresh(&shim->ports);
    if (ok) queue_frame(&shim->relay.connection, FRAME_PLANNED, NULL, 0, NULL, 0);
    else fail_restore(shim, -1, failure());
}

static void handle_start(struct shim *shim, const struct frame *frame) {
    if (shim->phase != PHASE_IDLE) return;
    enter_phase(shim, PHASE_RESTORING, 0);
    bool ok = read_start(frame, &shim->plan);
    if (ok) {
        internal_ptys_resize(&shim->own, &shim->plan);
        guest_prepare(&shim->guest, &shim->plan);
        apply_socket_options(&shim->ends, &shim->plan);
        if (!shim->plan.is_launch) close_guest_ends(&shim->ends); /* CRIU has its own copies */
        ok = shim->plan.is_launch ? begin_launch(&shim->restore, &shim->plan, &shim->ends)
                                  : request_restore(&shim->restore, &shim->plan);
    }
    /* The split runs concurrently with the start of the restore, to keep the split out of the downtime. */
    shim->is_confined = ok && split_shim(shim);
    shim->relay.paused = !shim->is_confined;
    if (!shim->is_confined || !apply_state(&shim->saved, &shim->relay.streams))
        fail_restore(shim, -1, failure());
}

static void handle_release(struct shim *shim) {
    /* A repeated RELEASE means that the agent missed the RUNNING reply. */
    if (shim->phase == PHASE_RUNNING) shim->phase_sent = false;
    if (shim->phase != PHASE_PAUSED) return;
    await_port_reply(&shim->ports);
    if (!release_guest(&shim->restore)) return; /* CRIU has died; its exit handler reports the failure */
    shim->ordered_events = count_guest_events(shim);
    enter_phase(shim, PHASE_RELEASED, RESUME_TIMEOUT_MS);
}

/*
 * Sends PAUSED again if the guest is still paused, and FAILED otherwise. The home node commits on this
 * answer, so a killed process counts as dead even if the process has not finished exiting.
 */
static void confirm_paused(struct shim *shim) {
    reap_children(shim);
    if (shim->phase != PHASE_PAUSED) return;
    shim->phase_sent = false;
    bool is_criu_killed = shim->restore.criu > 0 && monitor_inspect((uint32_t)shim->restore.criu).is_killed;
    if (!is_criu_killed && !monitor_inspect(shim->plan.root).is_killed) return;
    monitor_do(MONITOR_KILL_GUEST);
    fail_restore(shim, -1, is_criu_killed ? "criu was killed" : "the process was killed before it started");
}

static void handle_detach(struct shim *shim) {
    struct relay *relay = &shim->relay;
    if (shim->phase != PHASE_RUNNING && shim->phase != PHASE_DETACHED) return;
    if (shim->phase == PHASE_RUNNING) {
        reap_children(shim); /* signals for the parent travel in the state */
        relay->paused = true;
        relay->streams.ready = false;
        unlink_streams(&relay->streams);
        drain_streams(&shim->ends, &relay->streams);
        lease_yield_to_dump(&shim->lease);
        shim->phase = PHASE_DETACHED;
    }
    /* Without the state, the agent abandons the migration or checkpoint. */
    if (exchange_offsets(&shim->offsets, EXCHANGE_DUMP, &shim->lease)) send_state(relay);
}

/* The agent thaws the guest after the reply, RUNNING, so an expired lease must be in force by then. */
static void handle_reattach(struct shim *shim) {
    struct relay *relay = &shim->relay;
    if (shim->phase != PHASE_RUNNING && shim->phase != PHASE_DETACHED) return;
    lease_enforce(&shim->lease);
    shim->phase_sent = false;
    if (shim->phase == PHASE_RUNNING) return;
    relay->paused = false;
    relay->streams.ready = true;
    shim->phase = PHASE_RUNNING;
}

void handle_shim_frame(struct relay *relay, const struct frame *frame) {
    struct shim *shim = shim_of(relay);
    switch (frame->type) {
    case FRAME_STATE:
    case FRAME_STATE_END:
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
    case FRAME_SIGNAL: guest_handle_signal(&shim->guest, &shim->ends.pty, relay, frame); break;
    case FRAME_STOP: guest_handle_stop(&shim->guest, &shim->ends.pty, &relay->streams, frame); break;
    case FRAME_PARENT_SIGNAL: guest_handle_parent_ack(&shim->guest, &relay->streams, frame); break;
    case FRAME_ORPHANED: monitor_do(MONITOR_DISMISS_STAND_IN); break;
    case FRAME_LEASE: lease_handle(&shim->lease, frame); break;
    case FRAME_OFFSET:
        if (shim->phase == PHASE_RUNNING) exchange_offsets(&shim->offsets, EXCHANGE_INPUT, &shim->lease);
        break;
    case FRAME_TTY: pty_handle(&shim->ends.pty, frame); break;
    default: break;
    }
}

static void report_criu_failure(struct shim *shim, int status, const char *summary) {
    char log_error[512] = "", message[700];
    if (shim->is_confined) read_log_error(&shim->restore, log_error, sizeof log_error);
    snprintf(message, sizeof message, "%s%s%s", summary, log_error[0] == '\0' ? "" : ": ", log_error);
    monitor_do(MONITOR_KILL_GUEST);
    fail_restore(shim, status, message);
}

static void enter_running(struct shim *shim) {
    enter_phase(shim, PHASE_RUNNING, CRIU_EXIT_TIMEOUT_MS);
    shim->relay.streams.ready = true;
    shim->relay.streams.hello_due = shim->relay.streams.linked;
    guest_watch(&shim->guest);
}

void handle_restore_events(struct shim *shim) {
    if (shim->restore.socket < 0 || !shim->is_confined) return;
    enum restore_event event = read_restore_event(&shim->restore);
    if (event == RESTORE_RESUMED && shim->phase == PHASE_RELEASED) enter_running(shim);
    if (event == RESTORE_FAILED && shim->phase == PHASE_RESTORING)
        fail_restore(shim, -1, shim->restore.launch_error);
    if (event != RESTORE_PAUSED || shim->phase != PHASE_RESTORING) return;
    monitor_do(MONITOR_FINISH_RESTORE);
    if (has_shared_files(&shim->plan) && !await_bound_files(&shim->offsets, monitor_start_offset_keeper())) {
        monitor_do(MONITOR_KILL_GUEST);
        fail_restore(shim, -1, failure());
        return;
    }
    enter_phase(shim, PHASE_PAUSED, 0);
    shim->ends.pty.guest_group = shim->guest.processes[0].group = getpgid((pid_t)shim->plan.root);
    pty_update_foreground(&shim->ends.pty);
}

/* Handles CRIU's exit, after reading any messages that CRIU sent before exiting. */
static void handle_criu_exit(struct shim *shim, int status) {
    int code = WIFEXITED(status) ? WEXITSTATUS(status) : -1;
    shim->restore.criu = 0;
    handle_restore_events(shim);
    if (shim->phase == PHASE_IDLE) exit(0); /* this shim was never used; the agent starts another shim */
    if (shim->phase == PHASE_ABORTED) {
        monitor_do(MONITOR_KILL_GUEST);
        exit(0);
    }
    if (shim->phase == PHASE_RUNNING || shim->phase == PHASE_DETACHED) {
        abort_restore(&shim->restore); /* the restore is complete, so this only closes the socket */
    } else if (status == 0) {
        /*
         * CRIU succeeded without the expected notifications, so the guest may be running without having been
         * released.
         */
        report_criu_failure(shim, code, "criu exited without waiting for permission to resume");
    } else {
        report_criu_failure(shim, code, WIFEXITED(status) ? "criu failed" : "criu was killed");
    }
}

/*
 * Handles the exit of a process that was launched by remote exec, where no CRIU exists to report a failure.
 * After RELEASE, the exit is an ordinary exit of the guest, whether or not the process reached execve.
 */
static void handle_launch_exit(struct shim *shim) {
    if (shim->phase == PHASE_ABORTED) exit(0);
    if (shim->phase == PHASE_RESTORING || shim->phase == PHASE_PAUSED)
        fail_restore(shim, -1, "the process was killed before it started");
}

/*
 * Handles the exit of the root process. If the root was killed while paused, the restore is aborted, because
 * CRIU would wait forever for the root after a release.
 */
static void handle_root_exit(struct shim *shim) {
    leave_shared_session();
    monitor_do(MONITOR_LEAVE_SESSION);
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
    uint32_t peak_kib;
    pid_t root = (pid_t)shim->plan.root;
    for (;;) {
        pid_t pid = monitor_wait(&status, &peak_kib);
        if (pid <= 0) return;
        if (pid == PARENT_SIGNALED) guest_queue_parent_signal(&shim->relay.streams, (uint32_t)status);
        if (pid == root && root != 0) guest_root_changed(&shim->guest, status, peak_kib);
        if (pid == root && root != 0 && shim->guest.processes[0].exited) handle_root_exit(shim);
        if (pid == shim->restore.criu && !WIFSTOPPED(status) && !WIFCONTINUED(status))
            handle_criu_exit(shim, status);
    }
}
