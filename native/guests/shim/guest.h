/*
 * The processes of the guest (a migrated process tree), as tracked by the shim, the guest's parent on the
 * remote node. Covers their signals, stops and exits. A deputy is the relay that replaces a process on the
 * home node. A link is one connection between the shim and the deputies, through the agents.
 */
#pragma once
#include "guests/shim/channel-ends.h"
#include "guests/shim/plan.h"

#include <stdbool.h>
#include <stdint.h>

/* The state of a process with respect to a stop of its deputy. */
enum home_stop {
    HOME_RUNNING,
    HOME_STOPPING, /* the deputy is stopped, and the process was sent SIGSTOP */
    HOME_STOPPED,  /* the process was seen stopped, or the stop had been applied earlier */
};

struct guest_process {
    uint32_t pid;
    bool has_deputy; /* false if the process was forked on a remote node */
    /*
     * `group` and `user` are recorded when the guest starts running here, because they are still needed after
     * the process has exited.
     */
    pid_t group;
    uid_t user;
    int pidfd; /* -1: not opened, or the process has exited */
    enum home_stop home_stop;
    uint32_t stop_number; /* identifies the deputy's current stop */
    bool exited;
    bool status_sent;  /* STATUS was sent on the current agent connection */
    bool exit_sent;    /* EXIT was sent on the current link */
    uint32_t status;   /* wait status; 0 except for the root, which the shim reaps */
    uint32_t peak_kib; /* ru_maxrss; 0 except for the root */
};

struct guest {
    struct guest_process processes[MAX_TREE_PROCESSES + 1]; /* the root comes first */
    int count;
    /*
     * The deputies whose process did not arrive with the tree, because the process has exited or was left
     * behind on an earlier node. These deputies get their EXIT after the root's deputy.
     */
    uint32_t absent_pids[MAX_TREE_PROCESSES];
    int absent_count;
    bool watched;            /* the guest runs and the pidfds are open */
    long long running_ms;    /* when the guest started running */
    bool parent_signal_sent; /* the unconfirmed PARENT_SIGNAL was sent on the current link */
    bool leader_sent;        /* LEADER was sent on the current link */
    bool stop_due;
    uint32_t stop_signal;
    bool expects_deputy_stop;    /* the root stopped first, so its deputy's next stop is only a consequence */
    long long next_stop_poll_ms; /* when to check the processes whose deputies are stopped */
    long long last_exit_ms;      /* time of the most recent exit */
    bool output_ends_known;      /* `output_ends` holds the offsets that must be sent before EXIT */
    uint64_t output_ends[MAX_CHANNELS];
};

/* Registers the processes that `plan` (the agent's instructions) lists, with the tree's root first. */
void guest_prepare(struct guest *guest, const struct plan *plan);

/* Call when the guest starts running. Opens the pidfds and records each process's group and user. */
void guest_watch(struct guest *guest);

/* Records a state change of the root process. `status` and `peak_kib` come from wait4(2). */
void guest_root_changed(struct guest *guest, int status, uint32_t peak_kib);

/* Checks the pidfds for processes that have exited. */
void guest_poll_exits(struct guest *guest);

/* Handles a DEPUTIES frame, which lists the processes that have a deputy at home. */
void guest_handle_deputies(struct guest *guest, const struct frame *frame);

/*
 * Handles a SIGNAL or GROUP_SIGNAL frame: delivers the signal unless it is a duplicate, and queues
 * SIGNAL_ACK.
 */
void guest_handle_signal(struct guest *guest, const struct pty *pty, struct relay *relay,
                         const struct frame *frame);

/*
 * Handles a STOP frame: a deputy was stopped, possibly with its group, so the corresponding process is
 * stopped too. The later SIGCONT arrives in a SIGNAL frame. If the process is continued on this node instead,
 * the shim sends CONTINUED.
 */
void guest_handle_stop(struct guest *guest, const struct pty *pty, struct streams *streams,
                       const struct frame *frame);

/*
 * Returns the milliseconds until the shim must check again for a stop, an exit or a new process group to
 * report, or -1 for no timeout.
 */
int guest_timeout_ms(const struct guest *guest);

/* Records a signal that the guest has sent to its parent. guest_send_events() forwards the signal. */
void guest_queue_parent_signal(struct streams *streams, uint32_t number);

/* Handles the PARENT_SIGNAL frame with which the home agent confirms a signal. */
void guest_handle_parent_ack(struct guest *guest, struct streams *streams, const struct frame *frame);

/* Returns whether a process has exited and its EXIT has not been sent on the current link. */
bool has_unreported_exit(const struct guest *guest);

/* Queues a STATUS frame for each exit that the local agent has not been sent. */
void guest_send_status(struct guest *guest, struct relay *relay);

/*
 * Queues STOPPED and CONTINUED frames. Returns true if guest_send_exits() is due, because a process has
 * exited and the preceding output has been sent.
 */
bool guest_send_events(struct guest *guest, struct relay *relay);

/* Queues the EXIT frames, with the children's exits before the root's. */
void guest_send_exits(struct guest *guest, struct relay *relay);

/*
 * Queues a LEADER frame once the root leads a process group, so that the root's deputy creates the same group
 * at home. Call before sending output: a reader of the output may signal the new group.
 */
void guest_send_leader(struct guest *guest, const struct pty *pty, struct relay *relay);

/* Marks all exits and LEADER for retransmission. Call on a new link. */
void guest_rewind(struct guest *guest);

/* Kills the root and each listed process that is still a descendant of the root. Call in the monitor. */
void guest_kill(const struct guest *guest, const struct plan *plan);

/* Ordering of exits and output: an exit is reported only after the output that preceded the exit. */

/*
 * Call once per loop iteration. After a process has exited, records the offset at which each channel's output
 * ends. With a terminal, first waits PTY_SETTLE_MS (guest.c) for output that is still in transit.
 */
void guest_record_output_ends(struct guest *guest, struct ends *ends, struct streams *streams);

/*
 * Returns whether all output up to the recorded offsets has been sent, including the EOF of each closed
 * stream. A channel that no deputy has claimed counts as sent after a grace period.
 */
bool is_output_sent(const struct guest *guest, const struct streams *streams);
