/*
 * Signal forwarding in the deputy, the relay that replaces a migrated process on its home node. The deputy
 * blocks all signals, reads them from a signalfd, and sends them in frames to the remote node (for the
 * exceptions, see is_relayed() and signals_read()). The shim on that node delivers the signals to the
 * migrated process (the guest).
 */
#include "guests/deputy/signals.h"

#include "base/agent/control.h"
#include "base/agent/frames.h"
#include "base/files/text-files.h"

#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum { KERNEL_MASK_BYTES = 8 };

/*
 * This file uses raw system calls because the C library reserves three signals and removes them from its
 * masks, although a program may still use those signals.
 */
static const uint64_t ALL_SIGNALS = ~0ULL;

/*
 * The master side of the controlling terminal belonged to a process of the migrated tree, not to a process
 * that stays at home.
 */
static bool tree_owns_terminal;

static void change_mask(int how, uint64_t mask) {
    syscall(SYS_rt_sigprocmask, how, &mask, NULL, KERNEL_MASK_BYTES);
}

static uint64_t signal_bit(int signal_number) {
    return 1ULL << (signal_number - 1);
}

struct kernel_action {
    void (*handler)(int);
    unsigned long flags;
    void (*restorer)(void);
    uint64_t mask;
};

static void set_default_action(int signal_number, unsigned long flags) {
    struct kernel_action action = {.handler = SIG_DFL, .flags = flags};
    syscall(SYS_rt_sigaction, signal_number, &action, NULL, KERNEL_MASK_BYTES);
}

static void stop_timers(void) {
    struct itimerval disarmed = {0};
    setitimer(ITIMER_REAL, &disarmed, NULL);
    setitimer(ITIMER_VIRTUAL, &disarmed, NULL);
    setitimer(ITIMER_PROF, &disarmed, NULL);
}

static void discard_pending(int signal_number) {
    struct timespec no_wait = {0, 0};
    uint64_t mask = signal_bit(signal_number);
    syscall(SYS_rt_sigtimedwait, &mask, NULL, &no_wait, KERNEL_MASK_BYTES);
}

static void discard_dumped_signals(const DeputyPlan *plan) {
    for (size_t i = 0; i < plan->n_dumped_signals; i++) {
        uint32_t signal_number = plan->dumped_signals[i];
        if (signal_number >= 1 && signal_number <= 64) discard_pending((int)signal_number);
    }
}

void signals_unblock_all(void) {
    change_mask(SIG_SETMASK, 0);
}

void signals_prepare(struct signal_queue *queue, const DeputyPlan *plan) {
    tree_owns_terminal = plan->has_private_terminal;
    queue->represents_group = plan->represents_group;
    change_mask(SIG_SETMASK, ALL_SIGNALS);
    stop_timers();
    set_default_action(SIGCHLD, SA_NOCLDWAIT);
    /*
     * Reap the children that exited before the migration. The guest has its own copies of these zombies to
     * wait for.
     */
    while (waitpid(-1, NULL, WNOHANG) > 0) continue;
    discard_dumped_signals(plan);
    /* krg-inject, which starts the deputy, sets KRG_WOKEN if it sends SIGCONT to wake a stopped process. */
    if (getenv("KRG_WOKEN") != NULL) discard_pending(SIGCONT);
    queue->next_seq = 1;
    queue->fd = (int)syscall(SYS_signalfd4, -1, &ALL_SIGNALS, KERNEL_MASK_BYTES, SFD_CLOEXEC | SFD_NONBLOCK);
}

/*
 * Returns whether a signal must be forwarded to the guest. Three kinds of signals that the kernel generates
 * (positive si_code) are not forwarded:
 * - SIGCHLD. The deputy's children are deputies too, and the guest gets its own SIGCHLD from its real
 *   children.
 * - Timer signals. The original process's timers fired between the dump and the execve of the deputy, and the
 *   guest has the same timers.
 * - SIGHUP and SIGCONT from a terminal that the tree owns. A deputy has closed the master at home, but the
 *   guest's terminal is still open.
 */
static bool is_relayed(const struct signalfd_siginfo *info) {
    bool from_timer =
        info->ssi_signo == SIGALRM || info->ssi_signo == SIGVTALRM || info->ssi_signo == SIGPROF;
    bool from_terminal = tree_owns_terminal && (info->ssi_signo == SIGHUP || info->ssi_signo == SIGCONT);
    /* The agent sends this SIGCONT to continue the deputy after the guest was continued remotely. */
    bool from_agent =
        info->ssi_signo == SIGCONT && info->ssi_code == SI_QUEUE && info->ssi_pid == (uint32_t)getpid();
    if (info->ssi_code <= 0) return !from_agent;
    return info->ssi_signo != SIGCHLD && !from_timer && !from_terminal;
}

/*
 * Recognizes the SIGTERM of a system shutdown. At that stage, PID 1 has executed systemd-shutdown, which
 * signals all remaining processes and waits 90 s for them to exit. The agent that would forward the signal
 * has already exited.
 */
bool is_shutdown_signal(const struct signalfd_siginfo *info) {
    char name[32];
    return info->ssi_signo == SIGTERM && info->ssi_pid == 1 &&
           read_text("/proc/1/comm", name, sizeof name) > 0 && strcmp(name, "systemd-shutdow\n") == 0;
}

/*
 * The kernel sends the signals of terminal keys (such as Ctrl-C) with SI_KERNEL, and always to the whole
 * process group.
 */
static bool is_keyboard_signal(const struct signalfd_siginfo *info) {
    return info->ssi_code == SI_KERNEL &&
           (info->ssi_signo == SIGINT || info->ssi_signo == SIGQUIT || info->ssi_signo == SIGTSTP);
}

static void drop_through(struct signal_queue *queue, uint32_t seq) {
    int dropped = 0;
    while (dropped < queue->count && queue->entries[dropped].seq <= seq) dropped++;
    queue->count -= dropped;
    memmove(queue->entries, queue->entries + dropped, (size_t)queue->count * sizeof *queue->entries);
}

static void enqueue(struct signal_queue *queue, const struct signalfd_siginfo *info, bool to_group) {
    if (!signals_have_capacity(queue)) return;
    if (queue->count == MAX_QUEUED_SIGNALS) drop_through(queue, queue->entries[0].seq);
    queue->entries[queue->count++] =
        (struct relayed_signal){.seq = queue->next_seq++, .info = *info, .to_group = to_group};
}

bool signals_read(struct signal_queue *queue, bool has_terminal) {
    struct signalfd_siginfo info;
    bool resized = false;
    while (signals_have_capacity(queue) && read(queue->fd, &info, sizeof info) == (ssize_t)sizeof info) {
        if (is_shutdown_signal(&info)) raise_default(SIGTERM);
        queue->continued |= info.ssi_signo == SIGCONT;
        if (has_terminal && info.ssi_signo == SIGWINCH) {
            resized = true;
        } else if (is_relayed(&info)) {
            enqueue(queue, &info, queue->group_only);
            if (!is_keyboard_signal(&info)) queue->maybe_group_mask |= signal_bit((int)info.ssi_signo);
            else if (queue->represents_group) enqueue(queue, &info, true);
        }
    }
    return resized;
}

void signals_confirm_group(struct signal_queue *queue, const struct signalfd_siginfo *info) {
    uint64_t mask = signal_bit((int)info->ssi_signo);
    if ((queue->maybe_group_mask & mask) != 0) enqueue(queue, info, true);
    queue->maybe_group_mask &= ~mask;
}

void signals_assume_group(struct signal_queue *queue) {
    static const uint32_t TERMINATING[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM};
    for (size_t i = 0; i < sizeof TERMINATING / sizeof *TERMINATING; i++)
        signals_confirm_group(queue, &(struct signalfd_siginfo){.ssi_signo = TERMINATING[i]});
    queue->maybe_group_mask = 0;
}

void signals_acknowledged(struct signal_queue *queue, uint32_t seq) {
    queue->delivered_seq = seq;
    if (!queue->retain_delivered) drop_through(queue, seq);
}

void signals_relink(struct signal_queue *queue, uint32_t seq) {
    signals_acknowledged(queue, seq);
    queue->seq_at_link = seq;
    for (int i = 0; i < queue->count; i++) queue->entries[i].sent = queue->entries[i].seq <= seq;
}

void signals_set_retain(struct signal_queue *queue, bool retain) {
    queue->retain_delivered = retain;
    if (!retain) drop_through(queue, queue->delivered_seq);
}

void signals_checkpointed(struct signal_queue *queue) {
    drop_through(queue, queue->seq_at_link);
}

static void send_signal(const struct relayed_signal *relayed, struct relay *relay) {
    const struct signalfd_siginfo *info = &relayed->info;
    Bits64 value = to_bits64(info->ssi_ptr);
    queue_control(&relay->connection, relayed->to_group ? FRAME_GROUP_SIGNAL : FRAME_SIGNAL,
                  CONTROL(relayed_signal, .pid = relay->own_pid, .sequence = relayed->seq,
                          .signal = info->ssi_signo, .code = info->ssi_code, .sender_pid = info->ssi_pid,
                          .sender_uid = info->ssi_uid, .value = &value));
}

void signals_send(struct signal_queue *queue, struct relay *relay) {
    if (!may_send(&relay->streams)) return;
    for (int i = 0; i < queue->count; i++) {
        if (!queue->entries[i].sent) send_signal(&queue->entries[i], relay);
        queue->entries[i].sent = true;
    }
}

void signals_add(struct signal_queue *queue, int signal_number) {
    struct signalfd_siginfo info = {.ssi_signo = (uint32_t)signal_number};
    enqueue(queue, &info, false);
    if (queue->represents_group) enqueue(queue, &info, true);
}

static bool is_continue_pending(void) {
    uint64_t pending = 0;
    syscall(SYS_rt_sigpending, &pending, KERNEL_MASK_BYTES);
    return (pending & signal_bit(SIGCONT)) != 0;
}

bool signals_has_pending_continue(const struct signal_queue *queue) {
    for (int i = 0; i < queue->count; i++)
        if (queue->entries[i].seq > queue->delivered_seq && !queue->entries[i].to_group &&
            queue->entries[i].info.ssi_signo == SIGCONT)
            return true;
    return is_continue_pending();
}

static bool is_ignored(int signal_number) {
    struct kernel_action action = {0};
    syscall(SYS_rt_sigaction, signal_number, NULL, &action, KERNEL_MASK_BYTES);
    return action.handler == SIG_IGN;
}

int signals_take_undelivered(struct signal_queue *queue, uint32_t mask) {
    for (struct relayed_signal *at = queue->entries; at < queue->entries + queue->count; at++) {
        int number = (int)at->info.ssi_signo;
        bool is_pending = at->seq > queue->delivered_seq && at->seq > queue->taken_seq && !at->to_group;
        if (!is_pending || (mask & signal_bit(number)) == 0 || is_ignored(number)) continue;
        queue->taken_seq = at->seq;
        /*
         * The deputy sends nothing until it has been continued. A late stop of the guest would be reported
         * back, and would stop the deputy again. The entry stays, so that the sequence numbers have no gap.
         */
        if (number == SIGTSTP || number == SIGTTIN || number == SIGTTOU) at->info.ssi_signo = SIGCONT;
        return number;
    }
    return 0;
}

bool signals_has_continue_after_taken(const struct signal_queue *queue) {
    for (const struct relayed_signal *at = queue->entries; at < queue->entries + queue->count; at++)
        if (at->seq > queue->taken_seq && !at->to_group && at->info.ssi_signo == SIGCONT) return true;
    return is_continue_pending();
}

bool stop_self(int signal_number) {
    raise_default(signal_number);
    /*
     * Only SIGCONT can end a stop, and SIGCONT is blocked. A pending SIGCONT therefore proves that the
     * process did stop.
     */
    return signal_number == SIGSTOP || is_continue_pending();
}

void raise_default(int signal_number) {
    set_default_action(signal_number, signal_number == SIGCHLD ? SA_NOCLDWAIT : 0);
    change_mask(SIG_UNBLOCK, signal_bit(signal_number));
    syscall(SYS_tgkill, getpid(), getpid(), signal_number);
    change_mask(SIG_BLOCK, signal_bit(signal_number));
}
