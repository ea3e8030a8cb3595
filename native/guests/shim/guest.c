/*
 * Tracks the processes of the guest (a migrated process tree) in the shim, the guest's parent on the remote
 * node. This module applies the signals and stops that arrive from the home node, and reports stops and exits
 * to the deputies, the relays that replace the processes at home. A link is one connection between the shim
 * and the deputies, through the agents.
 */
#include "guests/shim/guest.h"

#include "base/agent/control.h"
#include "base/agent/frames.h"
#include "base/system/clock.h"
#include "base/system/linux-calls.h"
#include "guests/shim/guest-proc.h"
#include "guests/shim/guest-signals.h"
#include "guests/shim/monitor-calls.h"

#include <signal.h>
#include <sys/ioctl.h>
#include <sys/wait.h>
#include <unistd.h>

/*
 * CRIU sends SIGSTOP to a process that was stopped at the time of the dump. The home node already knows of
 * that stop, so a SIGSTOP this soon after the restore is not reported.
 */
static const int RESTORED_STOP_GRACE_MS = 200;
/*
 * While a deputy is stopped, the shim polls the state of the corresponding process at this interval, because
 * the shim is not notified when a process other than the root is continued.
 */
static const int STOP_POLL_INTERVAL_MS = 200;
/* This long after the restore, every thread has resumed even on a busy node (resumed-threads.h). */
static const int RESUME_PERIOD_MS = 5000;
/*
 * The kernel does not report setpgid(2) or setsid(2), so the shim polls. Most programs make those calls
 * during their startup.
 */
static const int STARTUP_MS = 1000, STARTUP_GROUP_POLL_INTERVAL_MS = 50, GROUP_POLL_INTERVAL_MS = 1000;

static void add_process(struct guest *guest, uint32_t pid) {
    guest->processes[guest->count++] = (struct guest_process){.pid = pid, .pidfd = -1, .has_deputy = true};
}

void guest_prepare(struct guest *guest, const struct plan *plan) {
    add_process(guest, plan->root);
    for (int i = 0; i < plan->pid_count; i++)
        if (plan->pids[i] != plan->root) add_process(guest, plan->pids[i]);
}

static void mark_exited(struct guest *guest, struct guest_process *process, uint32_t status) {
    process->exited = true;
    process->status = status;
    guest->last_exit_ms = now_ms();
    guest->output_ends_known = false;
}

void guest_watch(struct guest *guest) {
    guest->watched = true;
    guest->running_ms = now_ms();
    for (int i = 0; i < guest->count; i++) {
        struct guest_process *process = &guest->processes[i];
        const pid_t group = getpgid((pid_t)process->pid);
        if (group > 0) process->group = group; /* the stand-in may already have reaped the root */
        process->user = monitor_inspect(process->pid).user;
        if (i > 0 && !process->exited) process->pidfd = pidfd_open((pid_t)process->pid);
        if (i > 0 && process->pidfd < 0 && !process->exited) mark_exited(guest, process, 0);
    }
}

void guest_root_changed(struct guest *guest, int status, uint32_t peak_kib) {
    /* the shim learns the wait status of the root only */
    struct guest_process *root = &guest->processes[0];
    if (WIFSTOPPED(status)) {
        bool restored = !guest->watched || now_ms() - guest->running_ms < RESTORED_STOP_GRACE_MS;
        guest->expects_deputy_stop = true;
        if (restored && WSTOPSIG(status) == SIGSTOP) return;
        guest->stop_due = true;
        guest->stop_signal = (uint32_t)WSTOPSIG(status);
    } else if (WIFCONTINUED(status)) {
        guest->stop_due = false;
    } else {
        root->peak_kib = peak_kib;
        mark_exited(guest, root, (uint32_t)status);
    }
}

void guest_poll_exits(struct guest *guest) {
    for (int i = 1; i < guest->count; i++) {
        struct guest_process *process = &guest->processes[i];
        struct pollfd state = {.fd = process->pidfd, .events = POLLIN};
        if (process->pidfd < 0 || poll(&state, 1, 0) != 1) continue;
        close(process->pidfd);
        process->pidfd = -1;
        mark_exited(guest, process, 0);
    }
}

static int index_of(const struct guest *guest, uint32_t pid) {
    for (int i = 0; i < guest->count; i++)
        if (guest->processes[i].pid == pid) return i;
    return -1;
}

/*
 * Returns whether `pid` is a live process of the guest. Restored processes are watched, so their PIDs cannot
 * be reused unnoticed. A process that was forked later is verified through its ancestors.
 */
static bool may_signal(const struct guest *guest, uint32_t pid) {
    int index = index_of(guest, pid);
    if (index >= 0) return !guest->processes[index].exited;
    return !guest->processes[0].exited && monitor_inspect(pid).is_below_root;
}

/*
 * Each STOP frame carries a number that identifies one stop of the deputy. The last such number is stored in
 * the table of signal sequence numbers, under the PID with this bit set.
 */
static const uint32_t STOP_SEQ_FLAG = 1U << 31;

/*
 * Returns the slot for the sequence number of the last signal delivered to `pid`, or NULL if the table is
 * full.
 */
static uint32_t *last_seq_slot(struct streams *streams, uint32_t pid) {
    for (int i = 0; i < streams->signal_counts_length; i++)
        if (streams->signal_counts[i].pid == pid) return &streams->signal_counts[i].last_seq;
    if (streams->signal_counts_length == MAX_SIGNAL_COUNTS) return NULL;
    struct signal_count *count = &streams->signal_counts[streams->signal_counts_length++];
    *count = (struct signal_count){.pid = pid};
    return &count->last_seq;
}

static void mark_home_running(struct guest *guest, int index) {
    if (index >= 0) guest->processes[index].home_stop = HOME_RUNNING;
    if (index == 0) guest->expects_deputy_stop = false;
}

static void deliver_to_process(struct guest *guest, const struct pty *pty, uint32_t pid,
                               const struct delivered_signal *delivered) {
    const struct guest_process *root = &guest->processes[0];
    if (delivered->number == SIGCONT) mark_home_running(guest, index_of(guest, pid));
    /* An unsent STOPPED would follow the acknowledgment of this signal, and would stop the deputy again. */
    if (delivered->number == SIGCONT && pid == root->pid) guest->stop_due = false;
    if (pid != root->pid || target_group(pty, root->group, delivered) == root->group)
        monitor_signal(pid, delivered);
}

void guest_handle_deputies(struct guest *guest, const struct frame *frame) {
    DeputyList *deputies = UNPACK(deputy_list, frame);
    if (deputies == NULL) return;
    for (int i = 0; i < guest->count; i++) guest->processes[i].has_deputy = false;
    guest->absent_count = 0;
    for (size_t i = 0; i < deputies->n_pids; i++) {
        const uint32_t pid = deputies->pids[i];
        int index = index_of(guest, pid);
        if (index >= 0) guest->processes[index].has_deputy = true;
        else if (guest->absent_count < MAX_TREE_PROCESSES) guest->absent_pids[guest->absent_count++] = pid;
    }
    free_control(deputies);
}

void guest_handle_signal(struct guest *guest, const struct pty *pty, struct relay *relay,
                         const struct frame *frame) {
    RelayedSignal *relayed = guest->watched ? UNPACK(relayed_signal, frame) : NULL;
    if (relayed == NULL) return;
    const uint32_t seq = relayed->sequence, pid = relayed->pid;
    const struct delivered_signal delivered = {.number = relayed->signal,
                                               .code = relayed->code,
                                               .sender = relayed->sender_pid,
                                               .user = relayed->sender_uid,
                                               .value = from_bits64(relayed->value)};
    free_control(relayed);
    uint32_t *last = last_seq_slot(&relay->streams, pid);
    bool is_new = last == NULL || seq > *last;
    bool is_signal = delivered.number >= 1 && delivered.number <= MAX_SIGNAL_NUMBER;
    int index = index_of(guest, pid);
    if (is_new && now_ms() - guest->running_ms < RESUME_PERIOD_MS) monitor_do(MONITOR_AWAIT_RESUMED);
    if (is_new && is_signal && frame->type == FRAME_GROUP_SIGNAL && index >= 0)
        signal_group(guest, pty, &guest->processes[index], &delivered);
    if (is_new && is_signal && frame->type == FRAME_SIGNAL && may_signal(guest, pid))
        deliver_to_process(guest, pty, pid, &delivered);
    if (is_new && last != NULL) *last = seq;
    queue_control(&relay->connection, FRAME_SIGNAL_ACK,
                  CONTROL(signal_count, .pid = pid, .last_sequence = seq));
}

/*
 * The home agent repeats STOP whenever it cannot be sure that the frame arrived. Each stop is applied only
 * once, because a process on this node may have continued the guest in the meantime.
 */
void guest_handle_stop(struct guest *guest, const struct pty *pty, struct streams *streams,
                       const struct frame *frame) {
    static const struct delivered_signal STOP = {.number = SIGSTOP, .code = SI_KERNEL};
    DeputyStop *request = UNPACK(deputy_stop, frame);
    if (request == NULL) return;
    const uint32_t pid = request->pid, stop = request->stop_id;
    const bool for_group = request->with_group;
    free_control(request);
    if (!guest->watched || !may_signal(guest, pid)) return;
    uint32_t *last = last_seq_slot(streams, pid | STOP_SEQ_FLAG);
    int index = index_of(guest, pid);
    bool already_applied = (last != NULL && *last == stop) || (index == 0 && guest->expects_deputy_stop);
    if (last != NULL) *last = stop;
    if (!already_applied) monitor_signal(pid, &STOP);
    if (index < 0) return;
    if (!already_applied && for_group) signal_group(guest, pty, &guest->processes[index], &STOP);
    guest->processes[index].home_stop = already_applied ? HOME_STOPPED : HOME_STOPPING;
    guest->processes[index].stop_number = stop;
}

/*
 * Signals for the parent on the home node are sent one at a time, and repeated on each link until the home
 * agent has confirmed them. The table of sequence numbers, which the next shim inherits, holds the number of
 * waiting instances under the signal's number with this bit set. Signal 0 holds the sequence number and the
 * signal of the unconfirmed frame, or only the last sequence number.
 */
static const uint32_t PARENT_SIGNAL_FLAG = 1U << 30;
enum {
    SIGNAL_BITS = 8,
    SIGNAL_MASK = (1 << SIGNAL_BITS) - 1,
    FIRST_REAL_TIME_SIGNAL = 32,
    MAX_WAITING = 256
};

void guest_queue_parent_signal(struct streams *streams, uint32_t number) {
    if (number < 1 || number > MAX_SIGNAL_NUMBER || last_seq_slot(streams, PARENT_SIGNAL_FLAG) == NULL)
        return;
    uint32_t *waiting = last_seq_slot(streams, PARENT_SIGNAL_FLAG | number);
    if (waiting != NULL && *waiting < (number < FIRST_REAL_TIME_SIGNAL ? 1 : MAX_WAITING)) ++*waiting;
}

/* Returns the slot of signal 0 if a frame is unconfirmed or has just become due, and otherwise NULL. */
static uint32_t *current_parent_signal(struct streams *streams) {
    struct signal_count *current = NULL, *next = NULL;
    for (struct signal_count *at = streams->signal_counts;
         at < streams->signal_counts + streams->signal_counts_length; at++) {
        if (at->pid == PARENT_SIGNAL_FLAG) current = at;
        else if (next == NULL && (at->pid & ~(uint32_t)SIGNAL_MASK) == PARENT_SIGNAL_FLAG && at->last_seq > 0)
            next = at;
    }
    if (current == NULL) return NULL;
    if ((current->last_seq & SIGNAL_MASK) == 0 && next != NULL) {
        next->last_seq = next->last_seq > MAX_WAITING ? 0 : next->last_seq - 1;
        current->last_seq += (1 << SIGNAL_BITS) + (next->pid & SIGNAL_MASK);
    }
    return (current->last_seq & SIGNAL_MASK) == 0 ? NULL : &current->last_seq;
}

void guest_handle_parent_ack(struct guest *guest, struct streams *streams, const struct frame *frame) {
    ParentSignal *ack = UNPACK(parent_signal, frame);
    uint32_t *current = current_parent_signal(streams);
    if (ack != NULL && current != NULL && ack->sequence == *current >> SIGNAL_BITS &&
        ack->signal == (*current & SIGNAL_MASK)) {
        *current &= ~(uint32_t)SIGNAL_MASK;
        guest->parent_signal_sent = false;
    }
    free_control(ack);
}

/* Returns whether a signal is unconfirmed. */
static bool send_parent_signal(struct guest *guest, struct relay *relay) {
    const uint32_t *current = current_parent_signal(&relay->streams);
    if (current != NULL && !guest->parent_signal_sent)
        queue_control(&relay->connection, FRAME_PARENT_SIGNAL,
                      CONTROL(parent_signal, .pid = guest->processes[0].pid,
                              .sequence = *current >> SIGNAL_BITS, .signal = *current & SIGNAL_MASK));
    return guest->parent_signal_sent = current != NULL;
}

void guest_send_status(struct guest *guest, struct relay *relay) {
    for (int i = 0; i < guest->count && guest->watched; i++) {
        struct guest_process *process = &guest->processes[i];
        if (process->exited && !process->status_sent)
            queue_control(&relay->connection, FRAME_STATUS,
                          CONTROL(process_status, .pid = process->pid, .wait_status = process->status,
                                  .has_peak_kib = process->peak_kib > 0, .peak_kib = process->peak_kib));
        process->status_sent = process->exited;
    }
}

static void poll_stop_state(struct guest *guest, struct relay *relay, int index) {
    struct guest_process *process = &guest->processes[index];
    if (monitor_inspect(process->pid).is_stopped) {
        process->home_stop = HOME_STOPPED;
    } else if (process->home_stop == HOME_STOPPED) {
        mark_home_running(guest, index);
        queue_control(&relay->connection, FRAME_CONTINUED,
                      CONTROL(deputy_stop, .pid = process->pid, .stop_id = process->stop_number));
    }
}

static void send_stops(struct guest *guest, struct relay *relay) {
    bool poll_due = now_ms() >= guest->next_stop_poll_ms;
    if (guest->stop_due)
        queue_control(&relay->connection, FRAME_STOPPED,
                      CONTROL(root_stop, .pid = guest->processes[0].pid, .signal = guest->stop_signal));
    guest->stop_due = false;
    if (poll_due) guest->next_stop_poll_ms = now_ms() + STOP_POLL_INTERVAL_MS;
    for (int i = 0; poll_due && i < guest->count; i++)
        if (guest->processes[i].home_stop != HOME_RUNNING && !guest->processes[i].exited)
            poll_stop_state(guest, relay, i);
}

static bool has_stopped_deputy(const struct guest *guest) {
    for (int i = 0; i < guest->count; i++)
        if (guest->processes[i].home_stop != HOME_RUNNING && !guest->processes[i].exited) return true;
    return false;
}

bool has_unreported_exit(const struct guest *guest) {
    for (int i = 0; i < guest->count; i++)
        if (guest->processes[i].exited && !guest->processes[i].exit_sent) return true;
    return false;
}

static void send_exit(struct relay *relay, uint32_t pid, uint32_t status) {
    queue_control(&relay->connection, FRAME_EXIT, CONTROL(process_status, .pid = pid, .wait_status = status));
}

bool guest_send_events(struct guest *guest, struct relay *relay) {
    if (!guest->watched || !may_send(&relay->streams)) return false;
    send_stops(guest, relay);
    if (send_parent_signal(guest, relay)) return false; /* the parent gets the signal before the exit */
    return guest->output_ends_known && has_unreported_exit(guest) && is_output_sent(guest, &relay->streams);
}

void guest_send_exits(struct guest *guest, struct relay *relay) {
    for (int i = guest->count - 1; i >= 0; i--) {
        struct guest_process *process = &guest->processes[i];
        if (process->exited && !process->exit_sent) send_exit(relay, process->pid, process->status);
        process->exit_sent = process->exited;
    }
    for (int i = 0; i < guest->absent_count && guest->processes[0].exited; i++)
        send_exit(relay, guest->absent_pids[i], 0);
}

/* The root's deputy must stay in its group if it forwards that group's signals for other deputies too. */
static bool is_leader_due(const struct guest *guest) {
    if (!guest->watched || guest->leader_sent || guest->processes[0].exited) return false;
    for (int i = 1; i < guest->count; i++)
        if (guest->processes[i].has_deputy && !guest->processes[i].exited) return false;
    return true;
}

void guest_send_leader(struct guest *guest, const struct pty *pty, struct relay *relay) {
    struct guest_process *root = &guest->processes[0];
    const pid_t pid = (pid_t)root->pid;
    if (!is_leader_due(guest) || !may_send(&relay->streams) || getpgid(pid) != pid) return;
    const bool leads_session = getsid(pid) == pid;
    guest->leader_sent = true;
    /* A shell also takes the foreground of its terminal, whereas the deputy would fall into the background.
     */
    if (pty->channel != NULL && !leads_session) return;
    root->group = pid;
    queue_control(&relay->connection, FRAME_LEADER,
                  CONTROL(root_leadership, .pid = root->pid, .leads_session = leads_session));
}

void guest_rewind(struct guest *guest) {
    guest->parent_signal_sent = guest->leader_sent = false;
    for (int i = 0; i < guest->count; i++) guest->processes[i].exit_sent = false;
}

/*
 * The pidfd is opened before the check. A user's CRIU can make the check take seconds, with a long chain of
 * ancestors, and pass the PID to another user's process meanwhile.
 */
static void kill_if_in_tree(const struct plan *plan, uint32_t pid, uint32_t root) {
    const int pidfd = pidfd_open((pid_t)pid);
    if (pidfd < 0) return;
    if (is_guest_process(plan, pid) && is_descendant(pid, root)) signal_pidfd(pidfd, SIGKILL, false);
    close(pidfd);
}

void guest_kill(const struct guest *guest, const struct plan *plan) {
    for (int i = guest->count - 1; i >= 0; i--)
        kill_if_in_tree(plan, guest->processes[i].pid, guest->processes[0].pid);
}

/*
 * Ordering of exits and output. An exit is reported only after all output that was written before the exit
 * has been sent.
 */

/*
 * The kernel passes pty output to the master asynchronously, in a worker thread. This long after an exit, no
 * output is still in transit.
 */
static const int PTY_SETTLE_MS = 20;
/*
 * A channel that no deputy has named in a HELLO may belong to a deputy that has exited. A live deputy would
 * send its HELLO within this time of the last HELLO, so the shim then stops waiting for the channel.
 */
static const long long UNLINKED_GRACE_MS = 5000;
static const int EXIT_RETRY_MS = 1000;
/* More than the kernel buffers for a pty. */
static const size_t PTY_MAX_BYTES = 131072;

static bool is_settled(const struct guest *guest, const struct ends *ends) {
    return ends->pty.channel == NULL || now_ms() - guest->last_exit_ms >= PTY_SETTLE_MS;
}

int guest_timeout_ms(const struct guest *guest) {
    if (guest->last_exit_ms != 0 && has_unreported_exit(guest))
        return guest->output_ends_known ? EXIT_RETRY_MS : PTY_SETTLE_MS;
    if (has_stopped_deputy(guest)) return STOP_POLL_INTERVAL_MS;
    if (!is_leader_due(guest)) return -1;
    return now_ms() - guest->running_ms < STARTUP_MS ? STARTUP_GROUP_POLL_INTERVAL_MS
                                                     : GROUP_POLL_INTERVAL_MS;
}

/*
 * Returns the stream offset up to which output must be sent before the exit is reported. The data now in the
 * pipe was written before the exit, whereas later data comes from a surviving process.
 */
static uint64_t output_end_offset(struct channel *channel) {
    int unread = 0;
    if (channel->kind == KIND_TTY) {
        channel->read_paused = false;
        /*
         * Drain the terminal even if the flow control window is full. The read is bounded, because other
         * processes may keep writing.
         */
        channel_read(channel, channel->sender.ring.length + PTY_MAX_BYTES);
    } else if (channel->io.fd >= 0) {
        ioctl(channel->io.fd, FIONREAD, &unread);
    }
    return sender_end(&channel->sender) + (uint64_t)unread;
}

void guest_record_output_ends(struct guest *guest, struct ends *ends, struct streams *streams) {
    if (guest->last_exit_ms == 0 || guest->output_ends_known || !is_settled(guest, ends)) return;
    ends->pty.closing = guest->processes[0].exited;
    for (int i = 0; i < streams->count; i++)
        guest->output_ends[i] =
            streams->channels[i].sender.exists ? output_end_offset(&streams->channels[i]) : 0;
    guest->output_ends_known = true;
}

/*
 * Returns whether the guest has closed its end of the channel without the shim having noticed yet. The home
 * node must learn of the close before it learns of the exit.
 */
static bool has_unreported_eof(const struct channel *channel) {
    struct pollfd state = {.fd = channel->io.fd};
    if (channel->io.fd < 0 || channel->kind == KIND_TTY || poll(&state, 1, 0) != 1) return false;
    if (channel->sender.exists && !channel->sender.eof && !channel->sender.reader_closed)
        return (state.revents & POLLHUP) != 0;
    return channel->receiver.exists && !channel->receiver.reader_closed && (state.revents & POLLERR) != 0;
}

static bool is_channel_sent(const struct channel *channel, uint64_t limit, bool in_grace_period) {
    const struct sender *sender = &channel->sender;
    if (sender->exists && !sender->linked && !in_grace_period) return true; /* no deputy takes this output */
    if (has_unreported_eof(channel)) return false;
    if (!sender->exists || sender->reader_closed) return true;
    if (!sender->linked) return sender->ring.length == 0 && sender->base >= limit;
    if (sender->eof && sender->sent == sender_end(sender)) return sender->eof_sent || sender->eof_acked;
    return sender->sent >= limit;
}

bool is_output_sent(const struct guest *guest, const struct streams *streams) {
    bool in_grace_period = now_ms() - streams->hello_ms < UNLINKED_GRACE_MS;
    for (int i = 0; i < streams->count; i++)
        if (!is_channel_sent(&streams->channels[i], guest->output_ends[i], in_grace_period)) return false;
    return true;
}
