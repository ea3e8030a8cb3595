/* Terminals whose masters are the body's own. They are made, with the numbers they have, before anything
 * is frozen, and held open until CRIU has restored both sides; krg-ctty.so in CRIU is told what is whose. */
#pragma once
#include "shim/channel-ends.h"
#include "shim/plan.h"

#include <stdbool.h>
#include <sys/types.h>

struct internal_ptys {
    /* By the plan's `own`; slave -1: nobody's controlling terminal. */
    int masters[MAX_INTERNAL_PTYS], slaves[MAX_INTERNAL_PTYS];
    int count;
    pid_t holder; /* has them for a CRIU that may not take them from the shim (user-criu.h); 0: none */
};

/* Makes those of the plan, the lowest number first. False after fail(): the sentence speaks of the unit as
 * "it". */
bool internal_ptys_create(struct internal_ptys *ptys, struct plan *plan);

/* Gives them the sizes of START, so that CRIU, which sets the same, wakes nobody with SIGWINCH. */
void internal_ptys_resize(const struct internal_ptys *ptys, const struct plan *plan);

/* In the process that will be CRIU: loads krg-ctty.so and tells it. `channel_master`: of the terminal that
 * is a channel, -1: none. False with errno. */
bool internal_ptys_export(const struct internal_ptys *ptys, const struct plan *plan, pid_t holder,
                          int channel_master);

/* CRIU has them, or nobody will. */
void internal_ptys_close(struct internal_ptys *ptys);

/* CRIU restoring the body, held in its notification until the agent says go. */

struct restore {
    pid_t criu;    /* 0: not running */
    int directory; /* where CRIU is brought before it makes processes (user-criu.h); 0: nowhere */
    int socket;    /* to CRIU, a worker (lib/criu-worker.h), or to one that begins here (birth.h); -1: none */
    bool is_launch;         /* the latter */
    char launch_error[512]; /* of that: why it cannot begin */
};

/* What CRIU has told. */
enum restore_event {
    RESTORE_NO_EVENT,
    RESTORE_PAUSED,  /* everything is restored, nothing has run, and CRIU waits for release_body */
    RESTORE_RESUMED, /* the body runs */
    RESTORE_FAILED,  /* one that begins here cannot; only then: what CRIU says is in its log */
};

/* Starts CRIU with the body's ends; it waits for its request. False after fail(). */
bool start_criu(struct restore *restore, const struct plan *plan, struct ends *ends,
                struct internal_ptys *ptys);

/* Hands over the request of the plan. False after fail(). */
bool request_restore(struct restore *restore, const struct plan *plan);

/* In place of the two above: a body that begins here. False after fail(). */
bool begin_launch(struct restore *restore, const struct plan *plan, struct ends *ends);

/* To be called when CRIU's socket has something: answers what needs no decision, up to the first news. */
enum restore_event read_restore_event(struct restore *restore);

/* Lets the body run. False if CRIU is gone. */
bool release_guest(struct restore *restore);

/* Makes CRIU kill what it restored, or end if it had nothing to do yet. */
void abort_restore(struct restore *restore);

/* The line of CRIU's log that says most about a failure, or "". */
void read_log_error(const struct plan *plan, char *text, size_t size);
