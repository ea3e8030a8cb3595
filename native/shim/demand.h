/* Whether the body does anything, though it is never seen waiting. */
#pragma once
#include "shim/blocked-reads.h"
#include "shim/channel-ends.h"
#include "shim/guest-proc.h"
#include "streams/relay-loop.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct activity {
    long long measured_us; /* 0: never */
    uint64_t time_slices;  /* how often its threads got a CPU, and for how long */
    uint64_t run_ns;
    bool busy;
};

/* Measures at most every 100 ms. True if the body has run often or long since the last time. */
bool is_active(struct activity *activity, const struct plan *plan, long long now);

/* Whether a process of the body has the object open so that reading does not wait (O_NONBLOCK), or is told
 * by a signal (O_ASYNC). */
bool is_opened_nonblocking(const struct plan *plan, const struct input_object *object);

/* How much to ask for on behalf of a program that only waits for there being input, so that nobody can see
 * how much it will read. One byte, until it has shown that it reads all there is. */

struct poll_size {
    size_t bytes, max_bytes; /* asked for last; never more than this again. 0: nothing yet */
    uint64_t consumed_bytes; /* by polling, so far */
    uint64_t received;       /* of the stream when it was asked for */
    pid_t process;           /* whose counters these are: its read calls and what they gave */
    uint64_t read_calls, read_bytes_total;
};

/* What to ask for now that `thread` polls and the stream stands at `received`. */
size_t next_poll_size(struct poll_size *size, const struct thread *thread, uint64_t received);

/* What the body wants to read of an input that others at home could read too: home reads that and no more.
 * Nothing tells when a program begins to read, so it is looked at. */

/* Of one channel. */
struct channel_demand {
    unsigned arrivals; /* the channel's when it was made: what came since has answered it */
    size_t bytes;      /* 0: nothing */
    bool by_line;      /* or a line */
    struct poll_size polled;
    bool due;         /* home does not know */
    bool nonblocking; /* the body's descriptor does not wait: who reads it is never seen waiting */
    long long nonblocking_checked_us; /* when that was looked at; 0: never */
};

struct demands {
    struct channel_demand channels[MAX_CHANNELS]; /* in the order of the streams' channels */
    struct thread last_reader;                    /* who wanted last */
    struct activity activity;
    long long next_scan_us; /* when to look next; 0: at once */
    long long interval_us;
    bool demand_pending;     /* the last look found that home knows what is wanted */
    uint64_t written;        /* bytes the body had written in all */
    long long early_scan_us; /* when to look besides, since the body has written; 0: not */
    long long early_interval_us;
    long long earliest_us; /* not before, for the share of a CPU it may cost */
    long long changed_us;  /* when anything changed */
};

/* Once a round while the body runs. */
void demands_work(struct demands *demands, const struct plan *plan, const struct ends *ends,
                  const struct streams *streams);

/* Microseconds until demands_work wants to be called; -1: never. */
long long demands_timeout_us(const struct demands *demands, const struct streams *streams);

/* A new link: home has forgotten. */
void demands_rewind(struct demands *demands);

/* Queues a DEMAND frame for every wish that home does not know. */
void demands_send(struct demands *demands, struct relay *relay);
