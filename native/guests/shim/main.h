/*
 * State and internal interfaces of krg-shim, the parent of one migrated process tree (the guest) on a remote
 * node. Names such as PLAN and START are frames that the shim exchanges with the agent; see
 * docs/reference/native-protocol.md.
 */
#pragma once
#include "guests/shim/channel-ends.h"
#include "guests/shim/demand.h"
#include "guests/shim/guest.h"
#include "guests/shim/lease.h"
#include "guests/shim/offset-keeper.h"
#include "guests/shim/plan.h"
#include "guests/shim/restore.h"
#include "guests/shim/stand-in.h"
#include "sandbox/common/port-barrier.h"
#include "transport/streams/relay-loop.h"

enum phase {
    PHASE_IDLE,      /* waiting for START; for a restore, CRIU already runs if PLAN has arrived */
    PHASE_RESTORING, /* CRIU is restoring the guest */
    PHASE_PAUSED,    /* restored, but the guest has not run */
    PHASE_RELEASED,  /* CRIU may resume the guest but has not finished */
    PHASE_RUNNING,
    PHASE_DETACHED, /* the guest is frozen and is migrating onward */
    PHASE_ABORTED,  /* CRIU is killing the restored processes */
    PHASE_FAILED,   /* waiting to deliver FAILED to the agent */
};

struct shim {
    struct relay relay; /* must be the first member; see shim_of() */
    enum phase phase;
    struct stand_in_spec stand_ins; /* from the command line; describes the session leader */
    struct plan plan;
    struct ends ends;
    struct internal_ptys own;
    struct restore restore;
    struct guest guest;
    struct demands demands;
    struct lease lease;
    struct offset_keeper offsets;
    struct port_barrier ports;
    uint64_t ordered_events; /* count_guest_events() at the last port barrier */
    struct saved_state saved;
    /* Readable after a SIGCHLD: a signalfd, or in the relay an eventfd that the monitor writes. */
    int child_events;
    /*
     * This process is the unprivileged relay (monitor.h). Until then, the shim stores STATE and PROGRAM
     * without parsing them, drops the frames of the home node, and reads nothing from CRIU.
     */
    bool is_confined;
    long long deadline_ms;        /* when the current phase times out; 0: never */
    long long next_root_check_ms; /* when to check again whether the root process died during the restore */
    bool root_dead;               /* the root process was a zombie at the last check */
    bool phase_sent;              /* PAUSED, RUNNING or FAILED was sent on this connection */
    int failure_status;           /* CRIU's exit status for FAILED, or -1 */
    char failure_text[1024];
};

static inline struct shim *shim_of(struct relay *relay) {
    return (struct shim *)(void *)relay;
}

/* Handles a frame that is not a stream frame, from the agent or from the home node. */
void handle_shim_frame(struct relay *relay, const struct frame *frame);

/* Queues PAUSED, RUNNING or FAILED if the current phase has not been reported on this connection. */
void send_phase(struct shim *shim);

/*
 * Ensures that an unreleased guest never runs: makes CRIU kill the restored processes, after which the shim
 * exits.
 */
void abort_guest(struct shim *shim);

/* Reads CRIU's notifications and advances the phase. */
void handle_restore_events(struct shim *shim);

/* Handles state changes of the shim's children: CRIU and the guest's root process. */
void reap_children(struct shim *shim);
