/*
 * krg-deputy: the relay that replaces a migrated process on its home node, under the same PID.
 *
 * The migrated process (the guest) runs on a remote node as the child of krg-shim. The deputy relays the
 * guest's streams, terminal and signals through the agents to that shim, and exits with the guest's status.
 * Each relayed descriptor is called a channel. The deputy never prints a message of its own, because its
 * descriptors belong to the user's program.
 *
 * argv is the original command line, so that ps still shows the program. The parameters are in the
 * environment:
 * - KRG_DEPUTY_PLAN: a DeputyPlan message of proto/native/control.proto; see migration/common/deputy-plan.h.
 * - KRG_ADDRESS: the abstract socket on which the deputy waits for the agent.
 * - KRG_LOCKS: krg-homefs's address; see guests/deputy/locks.h.
 * - KRG_WOKEN: krg-inject has sent a SIGCONT that must not be relayed.
 * The two addresses are secrets. They are not part of the plan, which appears in krg-inject's arguments.
 *
 * See docs/design/streams-and-signals.md.
 */
#include "guests/deputy/main.h"

#include "base/agent/control.h"
#include "base/agent/frames.h"
#include "base/io/root-socket.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "guests/deputy/checkpoints.h"
#include "guests/deputy/confinement.h"
#include "guests/deputy/locks.h"
#include "migration/common/deputy-plan.h"
#include "transport/streams/relay-loop.h"
#include "transport/streams/shared-pipes.h"

#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/*
 * The kernel does not report a change of the terminal's foreground process group, so the deputy polls at this
 * interval.
 */
static const int FOREGROUND_POLL_INTERVAL_MS = 200;
static const long BIND_RETRY_NS = 100000000;
/* Only a shim that ignores the flow control window can queue more for one channel. */
static const size_t MAX_QUEUED_OUTPUT_BYTES = MAX_HELD_OUTPUT_BYTES + 4 * WINDOW_BYTES;

static int fill_pollfds(struct relay *relay, struct pollfd *pollfds) {
    struct deputy *deputy = deputy_of(relay);
    bool can_queue = signals_have_capacity(&deputy->signals);
    pollfds[0] = (struct pollfd){.fd = can_queue ? deputy->signals.fd : -1, .events = POLLIN};
    pollfds[1] = (struct pollfd){.fd = can_queue ? deputy->sentinel.fd : -1, .events = POLLIN};
    return 2;
}

static long long timeout_us(struct relay *relay) {
    const struct deputy *deputy = deputy_of(relay);
    int timeout = exit_timeout_ms(deputy),
        sentinel_timeout = sentinel_timeout_ms(&deputy->sentinel, &deputy->signals);
    if (timeout < 0 || (sentinel_timeout >= 0 && sentinel_timeout < timeout)) timeout = sentinel_timeout;
    bool has_terminal = deputy->tty.channel != NULL && deputy->tty.channel->io.fd >= 0;
    if (has_terminal && (timeout < 0 || timeout > FOREGROUND_POLL_INTERVAL_MS))
        timeout = FOREGROUND_POLL_INTERVAL_MS;
    return timeout < 0 ? -1 : timeout * 1000LL;
}

static void read_signals(struct deputy *deputy) {
    if (signals_read(&deputy->signals, deputy->tty.channel != NULL)) deputy->tty.update_due = true;
}

_Noreturn static void exit_by_signal(int signal_number);

/* Performs the default action of the signals that an unreachable or suspended guest cannot receive. */
static void act_on_local_signals(struct deputy *deputy) {
    if (deputy->relay.streams.linked || deputy->guest_exited || deputy->is_stream_holder) return;
    for (int number; (number = signals_take_undelivered(&deputy->signals, deputy->local_signals)) != 0;) {
        bool is_stop = number == SIGTSTP || number == SIGTTIN || number == SIGTTOU;
        if (is_stop && signals_has_continue_after_taken(&deputy->signals)) continue;
        if (!is_stop) exit_by_signal(number);
        stop_self(number);
        deputy->tty.update_due = true;
    }
}

static void handle_events(struct relay *relay, const struct pollfd *pollfds, int count) {
    struct deputy *deputy = deputy_of(relay);
    (void)count;
    if (pollfds[0].revents != 0 || pollfds[1].revents != 0) read_signals(deputy);
    act_on_local_signals(deputy);
    sentinel_work(&deputy->sentinel, &deputy->signals, relay->listener);
    home_tty_work(&deputy->tty);
    exit_if_done(deputy);
}

static void handle_signal_ack(struct deputy *deputy, const struct frame *frame) {
    SignalCount *ack = UNPACK(signal_count, frame);
    if (ack != NULL && ack->pid == deputy->relay.own_pid)
        signals_acknowledged(&deputy->signals, ack->last_sequence);
    free_control(ack);
}

/*
 * Handles DEMAND: the guest waits for input that other processes at home could also read. The demand is valid
 * only if the shim had received everything that the deputy has read. Otherwise the data in flight satisfies
 * the demand, or the shim sends a new demand after its next scan for blocked readers (guests/shim/demand.c).
 */
static void handle_demand(struct deputy *deputy, struct reader *reader) {
    struct channel *channel = find_channel(&deputy->relay.streams, read_u16(reader));
    uint64_t offset = read_u64(reader);
    uint32_t bytes = read_u32(reader);
    if (!reader->ok || channel == NULL || offset != sender_end(&channel->sender)) return;
    channel->sender.demand_limit = offset + bytes;
    channel->sender.by_line = bytes_left(reader) > 0 && read_u8(reader) != 0;
}

/* Returns whether this process is the deputy of the guest with `pid`, and not a stream holder. */
static bool represents(const struct deputy *deputy, uint32_t pid) {
    return pid == deputy->relay.own_pid && !deputy->is_stream_holder;
}

static void mirror_stop(struct deputy *deputy, uint32_t signal_number) {
    if (signal_number != SIGSTOP && signal_number != SIGTSTP && signal_number != SIGTTIN &&
        signal_number != SIGTTOU)
        return;
    /*
     * The guest may have stopped only because the deputy was stopped. If the deputy has been continued since,
     * the SIGCONT is on its way to the guest and the deputy must not stop again.
     */
    read_signals(deputy);
    if (signals_has_pending_continue(&deputy->signals)) return;
    bool is_tty_stop = signal_number == SIGTTIN || signal_number == SIGTTOU;
    home_tty_work(&deputy->tty);
    /* The guest accessed the terminal in the background, but its group has reached the foreground since. */
    bool already_foreground = is_tty_stop && deputy->tty.channel != NULL && deputy->tty.foreground;
    if (!already_foreground && stop_self((int)signal_number)) return;
    signals_add(&deputy->signals, SIGCONT);
    /*
     * The kernel ignored the stop because the process group at home is orphaned. The guest's group is not
     * orphaned, but must behave as if it were.
     */
    deputy->tty.orphaned |= is_tty_stop && !already_foreground;
    deputy->tty.update_due = true;
}

static void handle_stopped(struct deputy *deputy, const struct frame *frame) {
    RootStop *stop = UNPACK(root_stop, frame);
    if (stop != NULL && represents(deputy, stop->pid)) mirror_stop(deputy, stop->signal);
    free_control(stop);
}

/* The guest has called setpgid(2) or setsid(2), so signals for its former group must miss the deputy. */
static void become_leader(struct deputy *deputy, bool leads_session) {
    if (getpgrp() == getpid()) return;
    read_signals(deputy);
    sentinel_stop(&deputy->sentinel, &deputy->signals);
    if (leads_session) setsid();
    else setpgid(0, 0);
    sentinel_restart(&deputy->sentinel, &deputy->signals, deputy->relay.listener);
    /* The new sentinel has missed the signals that arrived before its start. */
    read_signals(deputy);
    signals_assume_group(&deputy->signals);
}

static void handle_leader(struct deputy *deputy, const struct frame *frame) {
    RootLeadership *leader = UNPACK(root_leadership, frame);
    if (leader != NULL && represents(deputy, leader->pid)) become_leader(deputy, leader->leads_session);
    free_control(leader);
}

static void handle_node_silent(struct deputy *deputy, const struct frame *frame) {
    LocalSignals *signals = UNPACK(local_signals, frame);
    if (signals != NULL) deputy->local_signals = signals->mask;
    free_control(signals);
    act_on_local_signals(deputy);
}

static void handle_holder_timeout(struct deputy *deputy, const struct frame *frame) {
    HolderTimeout *request = UNPACK(holder_timeout, frame);
    if (request != NULL) deputy->holder_timeout_ms = request->timeout_ms;
    free_control(request);
}

static void handle_exit(struct deputy *deputy, const struct frame *frame) {
    ProcessStatus *status = UNPACK(process_status, frame);
    if (status != NULL && represents(deputy, status->pid)) {
        deputy->guest_exited = true;
        deputy->exit_status = status->wait_status;
        set_output_hold(&deputy->relay.streams, false);
    }
    free_control(status);
}

static void handle_deputy_frame(struct relay *relay, const struct frame *frame) {
    struct deputy *deputy = deputy_of(relay);
    struct reader reader = make_reader(frame->payload, frame->size);
    switch (frame->type) {
    case FRAME_SIGNAL_ACK: handle_signal_ack(deputy, frame); break;
    case FRAME_TTY: home_tty_handle(&deputy->tty, frame); break;
    case FRAME_STOPPED: handle_stopped(deputy, frame); break;
    case FRAME_LEADER: handle_leader(deputy, frame); break;
    case FRAME_EXIT: handle_exit(deputy, frame); break;
    case FRAME_DEMAND: handle_demand(deputy, &reader); break;
    case FRAME_WATCH_GROUP:
        deputy->signals.represents_group = !deputy->guest_exited && !deputy->is_stream_holder;
        break;
    case FRAME_NODE_SILENT: handle_node_silent(deputy, frame); break;
    case FRAME_HOLDER_TIMEOUT: handle_holder_timeout(deputy, frame); break;
    case FRAME_QUIT: deputy->is_tree_lost = true; break;
    case FRAME_CHECKPOINT: handle_checkpoint(deputy, frame); break;
    default: break;
    }
}

static void handle_peer_hello(struct relay *relay, uint32_t last_signal_seq) {
    struct deputy *deputy = deputy_of(relay);
    signals_relink(&deputy->signals, last_signal_seq);
    deputy->local_signals = 0;
    memset(deputy->reported_offsets, -1, sizeof deputy->reported_offsets);
    deputy->tty.update_due = true;
}

/* Returns a relayed regular file that could not be read or written, or NULL. */
static const struct channel *find_failed_file(const struct streams *streams) {
    for (int i = 0; i < streams->count; i++)
        if (streams->channels[i].file_error != 0) return &streams->channels[i];
    return NULL;
}

/* Sends OFFSET for a shared file whose offset has moved, so that the guest's offset follows before the next
 * event. */
static void report_moved_offsets(struct deputy *deputy) {
    const struct streams *streams = &deputy->relay.streams;
    const struct channel *moved = NULL;
    unsigned char payload[2];
    for (const struct channel *at = streams->channels; at < streams->channels + streams->count; at++) {
        if (at->kind != KIND_FILE) continue;
        const off_t offset = lseek(at->io.fd, 0, SEEK_CUR);
        if (offset != deputy->reported_offsets[at->id]) moved = at;
        deputy->reported_offsets[at->id] = offset;
    }
    if (moved == NULL) return;
    write_u16(payload, moved->id);
    queue_frame(&deputy->relay.connection, FRAME_OFFSET, payload, sizeof payload, NULL, 0);
}

static void send_before_data(struct relay *relay) {
    struct deputy *deputy = deputy_of(relay);
    const struct channel *failed = find_failed_file(&relay->streams);
    if (failed != NULL && !deputy->file_error_sent) {
        queue_control(&relay->connection, FRAME_FILE_ERROR,
                      CONTROL(file_error, .channel = failed->id, .error = failed->file_error));
        deputy->file_error_sent = true;
    }
    if (deputy->guest_exited && !deputy->status_sent) {
        queue_control(&relay->connection, FRAME_STATUS,
                      CONTROL(process_status, .pid = relay->own_pid, .wait_status = deputy->exit_status));
        deputy->status_sent = true;
    }
    request_checkpoint_if_full(deputy);
    if (may_send(&relay->streams) && !deputy->guest_exited) report_moved_offsets(deputy);
    /* Send the terminal state first, so that the guest is in the foreground when SIGCONT arrives. */
    home_tty_send(&deputy->tty, relay);
    signals_send(&deputy->signals, relay);
}

static void send_after_data(struct relay *relay) {
    (void)relay;
}

static void handle_connection_change(struct relay *relay, bool is_up) {
    (void)is_up;
    deputy_of(relay)->status_sent = deputy_of(relay)->checkpoint_requested = false;
    deputy_of(relay)->file_error_sent = false;
}

static const struct relay_role ROLE = {
    .watch = fill_pollfds,
    .work = handle_events,
    .timeout_us = timeout_us,
    .frame = handle_deputy_frame,
    .hello = handle_peer_hello,
    .send_before = send_before_data,
    .send_after = send_after_data,
    .connected = handle_connection_change,
};

/* Adds a channel of the plan. Returns false if the channel is invalid or its ID is already in use. */
static bool add_planned_channel(struct streams *streams, const PlannedChannel *planned) {
    enum channel_kind kind;
    int directions;
    if (planned->id >= MAX_CHANNELS || planned->fd < 0 || !parse_kind(planned->kind, &kind) ||
        !parse_directions(planned->direction, &directions))
        return false;
    struct channel *channel = add_channel(streams, planned->id, kind, directions, DIRECTION_IN);
    if (channel == NULL) return false;
    channel->io.fd = planned->fd;
    channel->shares_description = true;
    channel->shared = planned->is_shared;
    return true;
}

/* Returns the lowest descriptor at or above `first` that holds a file lock, or -1 if there is none. */
static int next_kept_descriptor(const DeputyPlan *plan, int first) {
    int lowest = -1;
    for (size_t i = 0; i < plan->n_kept_fds; i++) {
        int fd = plan->kept_fds[i];
        if (fd >= first && (lowest < 0 || fd < lowest)) lowest = fd;
    }
    return lowest;
}

/*
 * Returns the lowest descriptor at or above `first` that belongs to a channel or holds a lock, or -1 if there
 * is none.
 */
static int next_needed_descriptor(const struct streams *streams, const DeputyPlan *plan, int first) {
    int lowest = next_kept_descriptor(plan, first);
    for (int i = 0; i < streams->count; i++) {
        int fd = streams->channels[i].io.fd;
        if (fd >= first && (lowest < 0 || fd < lowest)) lowest = fd;
    }
    return lowest;
}

/*
 * Closes the program's other descriptors. The guest has them open on the remote node, and copies at home
 * would only keep pipes open.
 */
static void close_unneeded_fds(const struct streams *streams, const DeputyPlan *plan) {
    for (int next = 0;;) {
        int needed_fd = next_needed_descriptor(streams, plan, next);
        if (needed_fd < 0) {
            close_from((unsigned)next);
            return;
        }
        if (needed_fd > next) close_range((unsigned)next, (unsigned)needed_fd - 1, 0);
        next = needed_fd + 1;
    }
}

static int channel_fdio_mode(const struct channel *channel) {
    return ((channel->directions & DIRECTION_IN) != 0 ? FDIO_READ : 0) |
           ((channel->directions & DIRECTION_OUT) != 0 ? FDIO_WRITE : 0);
}

static void open_channels(struct streams *streams, const DeputyPlan *plan) {
    for (int i = 0; i < streams->count; i++) {
        struct channel *channel = &streams->channels[i];
        if (channel->kind != KIND_FILE) fdio_open(&channel->io, channel->io.fd, channel_fdio_mode(channel));
        channel->io.holds_lock =
            channel->io.regular && next_kept_descriptor(plan, channel->io.fd) == channel->io.fd;
        channel->receiver.max_queued_bytes = MAX_QUEUED_OUTPUT_BYTES;
        channel->sender.demand_driven = channel->shared;
        channel->sender.keeps_history = is_shared_input(channel);
        if (keeps_lines(channel)) channel->operations = &line_operations;
    }
}

/*
 * Retries indefinitely. The guest keeps running in the meantime, and the agent keeps trying to connect for as
 * long as the deputy exists.
 */
static int listen_with_retry(void) {
    struct timespec delay = {0, BIND_RETRY_NS};
    int fd;
    while ((fd = listen_at_env_address()) < 0) nanosleep(&delay, NULL);
    return fd;
}

/*
 * Raises a low soft limit on open files, but not to the hard limit. The agent forwards prlimit(2) to the
 * guest by comparing values, and could not see a user raise the limit to the value that the deputy already
 * has. agent/migration/trees/process-attributes.ts computes the same limit.
 */
static void reserve_descriptors(const DeputyPlan *plan) {
    enum { DEPUTY_DESCRIPTORS = 509 }; /* a few for each channel, and no value that a user would pick */
    const rlim_t needed = DEPUTY_DESCRIPTORS + plan->n_kept_fds;
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= needed) return;
    limit.rlim_cur = needed < limit.rlim_max ? needed : limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
}

int main(int argc, char **argv) {
    static struct deputy deputy;
    struct streams *streams = &deputy.relay.streams;
    DeputyPlan *plan;
    (void)argc;
    deputy.sentinel = (struct sentinel){.fd = -1, .arguments = argv};
    if (!read_deputy_plan(environ, &plan) || plan == NULL || plan->pid == 0 || getenv("KRG_ADDRESS") == NULL)
        kill_self();
    for (size_t i = 0; i < plan->n_channels; i++)
        if (!add_planned_channel(streams, plan->channels[i])) kill_self();
    const uint32_t pid = plan->pid;
    start_lock_holder(argv, plan);
    close_unneeded_fds(streams, plan);
    signals_prepare(&deputy.signals, plan);
    if (plan->name != NULL) prctl(PR_SET_NAME, plan->name);
    /*
     * Leave the process tree's private IPC namespace. The kernel frees the namespace's shared memory when the
     * last process leaves, and the guest has its own copy.
     */
    if (plan->has_private_ipc) unshare(CLONE_NEWIPC);
    reserve_descriptors(plan);
    open_channels(streams, plan);
    free_control(plan); /* the deputy has the program's memory limits, which may be tight */
    home_tty_prepare(&deputy.tty, streams);
    streams->ready = true;
    relay_prepare(&deputy.relay, &ROLE, listen_with_retry(), pid);
    /* The socket already listens, so the agent sets up the link to the remote node in the meantime. */
    if (!confine_deputy(streams)) kill_self();
    relay_run(&deputy.relay);
}

/*
 * Exit handling. The deputy exits with the guest's status, but only after writing all of the guest's output.
 */

/*
 * A stream holder (see fork_stream_holder) waits for a restarted agent, which sends QUIT if the tree is lost.
 * After this long without an agent, the remote node has killed the tree: see PERMANENT_FAILURE_MS in
 * agent/migration/protocol/in-doubt.ts. HOLDER_TIMEOUT sets a shorter wait for an unreachable holder.
 */
static const long long STREAM_HOLDER_IDLE_TIMEOUT_MS = 24 * 3600000LL;
static const int FORK_ATTEMPTS = 100;
static const long FORK_RETRY_NS = 20000000;

/* Returns whether all received output has been written, or discarded because the reader is gone. */
static bool is_output_flushed(const struct streams *streams) {
    for (int i = 0; i < streams->count; i++)
        if (streams->channels[i].receiver.ring.length > 0) return false;
    return true;
}

/*
 * Returns whether a remote process still has any stream open. The shim reports closed streams before it
 * reports the exit, so an open stream is in use by a surviving process.
 */
static bool has_open_streams(const struct streams *streams) {
    for (int i = 0; i < streams->count; i++) {
        const struct sender *sender = &streams->channels[i].sender;
        const struct receiver *receiver = &streams->channels[i].receiver;
        if (receiver->exists ? !receiver->eof && !receiver->reader_closed
                             : sender->exists && !sender->eof && !sender->reader_closed)
            return true;
    }
    return false;
}

/*
 * Dies from the signal that killed the guest, without dumping core. A core file would contain only the
 * deputy's memory, which says nothing about the program.
 */
_Noreturn static void exit_by_signal(int signal_number) {
    struct rlimit no_core = {0, 0};
    setrlimit(RLIMIT_CORE, &no_core);
    prctl(PR_SET_DUMPABLE, 0);
    if (signal_number < NSIG) raise_default(signal_number);
    kill_self(); /* reached only if the remote node has reported a signal that cannot kill a process */
}

/*
 * Forks the stream holder, a child that keeps relaying the streams for the guest's surviving children after
 * the deputy has exited. Sets `is_stream_holder` in the child. Returns the result of fork(2), which is -1 if
 * the user stays at the process limit for all attempts.
 */
static pid_t fork_stream_holder(struct deputy *deputy) {
    struct timespec delay = {0, FORK_RETRY_NS};
    pid_t child = fork();
    if (child < 0) sentinel_stop(&deputy->sentinel, &deputy->signals); /* frees a slot below the limit */
    for (int attempts = 1; child < 0 && attempts < FORK_ATTEMPTS; attempts++) {
        nanosleep(&delay, NULL);
        child = fork();
    }
    if (child != 0) return child;
    prctl(PR_SET_NAME, "krg-deputy");
    deputy->is_stream_holder = true;
    deputy->guest_exited = false;
    deputy->signals.group_only = true;
    return 0;
}

static void exit_stream_holder_if_done(struct deputy *deputy) {
    long long now = now_ms();
    const struct streams *streams = &deputy->relay.streams;
    if (deputy->deadline_ms != 0 && now >= deputy->deadline_ms) deputy->is_tree_lost = true;
    if ((deputy->is_tree_lost || !has_open_streams(streams)) && is_output_flushed(streams)) _exit(0);
    long long wait_ms =
        deputy->holder_timeout_ms != 0 ? deputy->holder_timeout_ms : STREAM_HOLDER_IDLE_TIMEOUT_MS;
    if (is_connected(&deputy->relay.connection) || deputy->is_tree_lost) deputy->deadline_ms = 0;
    else if (deputy->deadline_ms == 0) deputy->deadline_ms = now + wait_ms;
}

int exit_timeout_ms(const struct deputy *deputy) {
    if (deputy->deadline_ms == 0) return -1;
    long long remaining_ms = deputy->deadline_ms - now_ms();
    return remaining_ms < 0 ? 0 : (int)remaining_ms;
}

void exit_if_done(struct deputy *deputy) {
    if (deputy->is_stream_holder) exit_stream_holder_if_done(deputy);
    if (!deputy->guest_exited || !is_output_flushed(&deputy->relay.streams)) return;
    home_tty_work(&deputy->tty);
    relay_send(&deputy->relay);
    /*
     * The holder starts before the sentinel exits, so that a program that signals all processes of the cgroup
     * one by one, such as systemd, always finds a process that represents the guest's children.
     */
    pid_t holder = has_open_streams(&deputy->relay.streams) ? fork_stream_holder(deputy) : -1;
    if (holder <= 0) {
        sentinel_stop(&deputy->sentinel, &deputy->signals);
        relay_send(&deputy->relay);
    }
    if (holder == 0) return;
    int status = (int)deputy->exit_status;
    if (WIFSIGNALED(status)) exit_by_signal(WTERMSIG(status));
    /* The guest has taken a failed write for a success, or a failed read for the end of the file. */
    if (WEXITSTATUS(status) == 0 && find_failed_file(&deputy->relay.streams) != NULL) _exit(EXIT_FAILURE);
    _exit(WEXITSTATUS(status));
}
