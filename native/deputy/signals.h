/* Every signal the deputy gets becomes a frame; none acts on the deputy itself. */
#pragma once
#include "streams/relay-loop.h"

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/signalfd.h>

enum { MAX_QUEUED_SIGNALS = 64 };

struct relayed_signal {
    uint32_t seq;
    struct signalfd_siginfo info;
    bool sent;     /* over the present link */
    bool to_group; /* for those of this process's group that were born where the body is */
};

struct signal_queue {
    int fd;                    /* signalfd */
    uint32_t next_seq;         /* starts with 1: 0 means "none received" */
    bool represents_group;     /* for the processes of its group that were born where the body is */
    uint64_t maybe_group_mask; /* a mask: signals that may have been for the whole group */
    bool continued;            /* since somebody looked last */
    bool group_only; /* this process has ended where the body is: only others are left to hear of any */
    uint32_t delivered_seq; /* all up to this one */
    uint32_t seq_at_link;   /* the same when the link was made: it is cut while the program is saved */
    bool retain_delivered;  /* the delivered ones, until it is saved again: begun again from a save it gets
                             * them once more
                             */
    int count;
    struct relayed_signal entries[MAX_QUEUED_SIGNALS]; /* in order */
};

/* Blocks all signals, lets children be reaped by the kernel, stops the timers that survive an exec, and
 * takes back one pending instance of each signal in `seen` ("10,34,...", or NULL): those are in the images
 * already and will reach the body from there. */
void signals_prepare(struct signal_queue *queue, const char *dumped);

/* Whether there is room for more, in place of delivered ones too: if not, the kernel keeps them. */
static inline bool signals_have_capacity(const struct signal_queue *queue) {
    return queue->count < MAX_QUEUED_SIGNALS || queue->entries[0].seq <= queue->delivered_seq;
}

/* Takes what the kernel holds. Returns true if the window of a terminal changed, which is no signal to
 * relay. */
bool signals_read(struct signal_queue *queue, bool has_terminal);

/* All up to `seq` have been delivered. */
void signals_acknowledged(struct signal_queue *queue, uint32_t seq);

/* A new link to a body that has got all up to `seq`: what came behind goes again. */
void signals_relink(struct signal_queue *queue, uint32_t seq);

/* The program is saved from now on, or not any more. */
void signals_set_retain(struct signal_queue *queue, bool retain);

/* It was saved before the present link was made. */
void signals_checkpointed(struct signal_queue *queue);

void signals_send(struct signal_queue *queue, struct relay *relay);

/* Puts a signal into the queue as if this process and its group had got it. */
void signals_add(struct signal_queue *queue, int signal_number);

/* Another process of the group has got this one. If this process has too, it was for the group. */
void signals_confirm_group(struct signal_queue *queue, const struct signalfd_siginfo *info);

/* There was no other process of the group to tell for whom signals were: those that end a job are for all of
 * it. */
void signals_assume_group(struct signal_queue *queue);

/* Whether it says that the machine is being switched off. */
bool is_shutdown_signal(const struct signalfd_siginfo *info);

/* Signals act on this process again. */
void signals_unblock_all(void);

/* Whether this process was continued and the body has not yet heard of it. */
bool signals_has_pending_continue(const struct signal_queue *queue);

/* Stops this process by a stop signal until it is continued. False if the kernel did not stop it: its
 * group is orphaned. */
bool stop_self(int signal_number);

/* Does to this process what the default action of `signal_number` is, and blocks it again if the process
 * survives. */
void raise_default(int signal_number);
