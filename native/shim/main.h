/* The whole of a shim, for its parts. */
#pragma once
#include "shim/channel-ends.h"
#include "shim/demand.h"
#include "shim/guest.h"
#include "shim/lease.h"
#include "shim/plan.h"
#include "shim/restore.h"
#include "streams/relay-loop.h"

enum phase {
    PHASE_IDLE,      /* waits for START; after PLAN with CRIU */
    PHASE_RESTORING, /* CRIU works */
    PHASE_PAUSED,    /* restored, nothing has run */
    PHASE_RELEASED,  /* CRIU has its yes and has not finished */
    PHASE_RUNNING,
    PHASE_DETACHED, /* the body is frozen and leaves */
    PHASE_ABORTED,  /* CRIU kills what it restored */
    PHASE_FAILED,   /* FAILED is on its way */
};

struct shim {
    struct relay relay; /* first */
    enum phase phase;
    struct plan plan;
    struct ends ends;
    struct internal_ptys own;
    struct restore restore;
    struct guest guest;
    struct demands demands;
    struct lease lease;
    struct saved_state saved;
    int children;                 /* signalfd of SIGCHLD */
    long long deadline_ms;        /* of the phase; 0: none */
    long long next_root_check_ms; /* when to look next whether CRIU waits for a dead root */
    bool root_dead;               /* it was at the last look */
    bool phase_sent;              /* HELD, RUNNING or FAILED, over this connection */
    int failure_status;           /* of FAILED */
    char failure_text[1024];
};

static inline struct shim *shim_of(struct relay *relay) {
    return (struct shim *)(void *)relay;
}

/* The frames of the agent. */
void handle_shim_frame(struct relay *relay, const struct frame *frame);

/* Tells what there is to tell about the phase: HELD, RUNNING, FAILED. */
void send_phase(struct shim *shim);

/* Nothing of this body may run: has CRIU kill what it restored, and then leaves. */
void abort_guest(struct shim *shim);

/* Takes the news of CRIU. */
void handle_restore_events(struct shim *shim);

/* Takes the news of children: CRIU and the root. */
void reap_children(struct shim *shim);
