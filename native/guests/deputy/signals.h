/*
 * The signal queue of the deputy, the relay that replaces a migrated process on its home node. The deputy
 * blocks signals in order to forward them. Each forwarded signal is queued with a sequence number and sent to
 * the shim, which delivers the signal to the migrated process (the guest) and acknowledges it. A link is one
 * connection between the deputy and the shim, through the agents.
 */
#pragma once
#include "base/agent/control.h"
#include "transport/streams/relay-loop.h"

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/signalfd.h>

enum { MAX_QUEUED_SIGNALS = 64 };

struct relayed_signal {
    uint32_t seq;
    struct signalfd_siginfo info;
    bool sent;     /* sent on the current link */
    bool to_group; /* for the group's processes that were forked remotely */
};

struct signal_queue {
    int fd;            /* signalfd */
    uint32_t next_seq; /* starts with 1: 0 means "none received" */
    /*
     * This deputy forwards group signals to the processes of its group that were forked remotely and have no
     * deputy.
     */
    bool represents_group;
    uint64_t maybe_group_mask; /* received signals that may have targeted the whole group */
    bool continued;            /* SIGCONT arrived since the last sentinel_work() */
    /* This deputy's guest has exited, so signals go only to the rest of the process group. */
    bool group_only;
    uint32_t delivered_seq; /* the shim has delivered all signals up to this number */
    uint32_t taken_seq;     /* see signals_take_undelivered() */
    /*
     * The value of `delivered_seq` when the current link was established. The link is down during a
     * checkpoint, so the checkpoint includes the signals up to this number.
     */
    uint32_t seq_at_link;
    /*
     * Keep delivered signals until the next checkpoint. A guest that is restarted from the previous
     * checkpoint must receive them again.
     */
    bool retain_delivered;
    int count;
    struct relayed_signal entries[MAX_QUEUED_SIGNALS]; /* ordered by `seq` */
};

/*
 * Blocks all signals, opens the signalfd, lets the kernel reap children, and stops the interval timers that
 * survive execve.
 *
 * Discards one pending instance for each entry of the plan's `dumped_signals`, because the guest receives
 * those signals from the CRIU images.
 */
void signals_prepare(struct signal_queue *queue, const DeputyPlan *plan);

/*
 * Returns whether another signal fits, if necessary by evicting a delivered signal. While the queue is full,
 * new signals stay pending in the kernel.
 */
static inline bool signals_have_capacity(const struct signal_queue *queue) {
    return queue->count < MAX_QUEUED_SIGNALS || queue->entries[0].seq <= queue->delivered_seq;
}

/*
 * Moves pending signals from the signalfd to the queue. Returns true if the terminal was resized; with a
 * terminal, SIGWINCH is not forwarded as a signal.
 */
bool signals_read(struct signal_queue *queue, bool has_terminal);

/* Records that the shim has delivered all signals up to `seq`. */
void signals_acknowledged(struct signal_queue *queue, uint32_t seq);

/*
 * Call on a new link to a guest that has received all signals up to `seq`. Marks the later signals for
 * retransmission.
 */
void signals_relink(struct signal_queue *queue, uint32_t seq);

/* Sets whether delivered signals are kept for a restart from a checkpoint. */
void signals_set_retain(struct signal_queue *queue, bool retain);

/*
 * Drops the signals that a new checkpoint covers. The checkpoint was taken before the current link was
 * established.
 */
void signals_checkpointed(struct signal_queue *queue);

/* Queues a SIGNAL or GROUP_SIGNAL frame for each signal not yet sent on the current link. */
void signals_send(struct signal_queue *queue, struct relay *relay);

/* Queues a signal as if the deputy and its process group had received the signal. */
void signals_add(struct signal_queue *queue, int signal_number);

/*
 * Call when the sentinel (a second process in the deputy's group) has received a signal. If the deputy
 * received the same signal, queues the signal for the whole group.
 */
void signals_confirm_group(struct signal_queue *queue, const struct signalfd_siginfo *info);

/*
 * Call when no sentinel was running to identify group signals. Treats a received SIGHUP, SIGINT, SIGQUIT or
 * SIGTERM as a signal for the whole group, because these signals terminate a shell job.
 */
void signals_assume_group(struct signal_queue *queue);

/* Returns whether this is the SIGTERM that systemd sends to all processes at shutdown. */
bool is_shutdown_signal(const struct signalfd_siginfo *info);

void signals_unblock_all(void);

/* Returns whether the deputy has received a SIGCONT that has not yet been delivered to the guest. */
bool signals_has_pending_continue(const struct signal_queue *queue);

/*
 * Returns the next signal in `mask` that has not reached the guest, or 0. The signal is returned only
 * once, and a stop signal is no longer forwarded. Skips a signal that the program ignored when the deputy
 * replaced the program.
 */
int signals_take_undelivered(struct signal_queue *queue, uint32_t mask);

/* Returns whether a SIGCONT has arrived after the last result of signals_take_undelivered(). */
bool signals_has_continue_after_taken(const struct signal_queue *queue);

/*
 * Stops the deputy with the given stop signal and returns when the deputy is continued. Returns false if the
 * kernel ignored the signal because the process group is orphaned.
 */
bool stop_self(int signal_number);

/*
 * Applies the default action of `signal_number` to this process, and blocks the signal again if the process
 * survives.
 */
void raise_default(int signal_number);
