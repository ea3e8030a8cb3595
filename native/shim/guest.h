/* The restored processes: their signals, their stops, their ends. */
#pragma once
#include "shim/channel-ends.h"
#include "shim/plan.h"

#include <stdbool.h>
#include <stdint.h>

/* A member whose deputy is stopped. */
enum home_stop {
    HOME_RUNNING,
    HOME_STOPPING, /* the member was told to stop too */
    HOME_STOPPED,  /* the member was seen stopped, or need not be */
};

struct guest_process {
    uint32_t pid;
    bool has_deputy; /* at home; else it was born on the way */
    pid_t group;     /* when it began to run here, as is its user: it may have ended */
    uid_t user;
    int pidfd; /* -1: not known, or gone */
    enum home_stop home_stop;
    uint32_t stop_number; /* of that stop */
    bool exited;
    bool status_sent; /* STATUS, over this connection */
    bool exit_sent;   /* EXIT, over this link */
    uint32_t status;  /* as waitpid(2) says; 0 for all but the root, whose parent alone is told */
};

struct guest {
    struct guest_process processes[MAX_TREE_PROCESSES + 1]; /* the root comes first */
    int count;
    bool watched;         /* it runs: pidfds are open */
    long long running_ms; /* since when */
    bool stop_due;
    uint32_t stop_signal;
    bool expects_deputy_stop;    /* the root stopped first: the next stop of its deputy comes of that */
    long long next_stop_poll_ms; /* when the members whose deputies are stopped are looked at */
    long long last_exit_ms;      /* when the last of those that ended did */
    bool output_ends_known;      /* up to where output must go before that end is told */
    uint64_t output_ends[MAX_CHANNELS];
};

void guest_prepare(struct guest *guest, const struct plan *plan);

/* The body runs from now on: watches its members. */
void guest_watch(struct guest *guest);

/* A change of the root as waitpid(2) reports it. */
void guest_root_changed(struct guest *guest, int status);

/* Looks which members' pidfds tell of an end. */
void guest_poll_exits(struct guest *guest);

/* A DEPUTIES frame: whom home sends signals for. */
void guest_handle_deputies(struct guest *guest, const struct frame *frame);

/* A SIGNAL or GROUP_SIGNAL frame: delivers it once and queues the SIGACK. */
void guest_handle_signal(struct guest *guest, const struct plan *plan, const struct pty *pty,
                         struct relay *relay, const struct frame *frame);

/* A STOP frame: the deputy was stopped, perhaps with its group, and this process with it. The SIGCONT that
 * ends it comes as a SIGNAL; where somebody here has continued the process, home is told. */
void guest_handle_stop(struct guest *guest, const struct plan *plan, const struct pty *pty,
                       struct streams *streams, const struct frame *frame);

/* Milliseconds until something can be told that nothing else will announce; -1: nothing to wait for. */
int guest_timeout_ms(const struct guest *guest);

/* Whether a member has ended and this link has not heard of it. */
bool has_unreported_exit(const struct guest *guest);

/* Queues STATUS frames. */
void guest_send_status(struct guest *guest, struct relay *relay);

/* Queues STOPPED, CONTINUED, and OFFSET and EXIT once the output before them is sent; children's before
 * the root's. */
void guest_send_events(struct guest *guest, struct relay *relay);

/* A new link: ends are told again. */
void guest_rewind(struct guest *guest);

/* Kills every member that is the root or descends from it. */
void guest_kill(const struct guest *guest);

/* When a process has ended, how far its output goes and whether all of that is on its way. */

/* Once a round: when a process has ended and its terminal is quiet, notes how far its output goes. */
void guest_record_output_ends(struct guest *guest, struct ends *ends, struct streams *streams);

/* Whether everything that can have been written until then is sent, and the ends of its streams told. */
bool is_output_sent(const struct guest *guest, const struct streams *streams);

/* Queues an OFFSET frame for every channel of kind file. */
void send_offsets(struct relay *relay);
