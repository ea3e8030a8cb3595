/*
 * Demand-driven reads of shared input. This code runs in the shim, the parent of a migrated process tree (the
 * guest) on the remote node.
 *
 * An input is shared if other processes on the home node read from the same pipe, socket or terminal. The
 * home node reads such an input only as far as the shim requests in a DEMAND frame. The kernel does not
 * report when a program starts to read, so the shim periodically scans the guest's threads for a blocked
 * read.
 */
#pragma once
#include "guests/shim/blocked-reads.h"
#include "guests/shim/channel-ends.h"
#include "transport/streams/relay-loop.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * CPU usage of the guest, to detect a program that reads without blocking and is therefore never seen
 * waiting.
 */
struct activity {
    long long measured_us; /* time of the last measurement; 0: never */
    uint64_t time_slices;  /* how often the guest's threads have been scheduled */
    uint64_t run_ns;
    bool busy;
};

/*
 * Returns whether the guest was scheduled often or used significant CPU time since the previous measurement.
 * Measures at most every 100 ms. `now` is in microseconds.
 */
bool is_active(struct activity *activity, const struct channel *channel, long long now);

/*
 * The adaptive request size for a program that waits in poll, select or epoll, where the size of the next
 * read is unknown. The size is one byte until the program has shown that it reads all available input.
 */

struct poll_size {
    size_t bytes, max_bytes; /* the last request size and its upper bound; 0: no request yet */
    uint64_t consumed_bytes; /* total input that the program has consumed after polling */
    uint64_t received;       /* the stream offset at the last request */
    pid_t process;           /* the process whose /proc/PID/io counters follow */
    struct io_counters counters;
};

/* Returns how many bytes to request for the thread that was last seen polling `channel`. */
size_t next_poll_size(struct poll_size *size, const struct channel *channel);

/* The guest's current demand for input on one channel. */
struct channel_demand {
    /* The receiver's arrival count when the demand was made. Any later arrival satisfies the demand. */
    unsigned arrivals;
    size_t bytes; /* 0: no demand */
    bool by_line; /* a whole line may be read, even if longer than `bytes` */
    struct poll_size polled;
    bool due;         /* not yet sent to the home node */
    bool nonblocking; /* the guest's descriptor is non-blocking, so a reader may never be seen waiting */
    long long nonblocking_checked_us; /* when `nonblocking` was checked; 0: never */
};

struct demands {
    struct channel_demand channels[MAX_CHANNELS]; /* in the same order as `streams->channels` */
    struct activity activity;
    long long next_scan_us; /* time of the next regular scan; 0: immediately */
    long long interval_us;
    bool demand_pending;     /* the last scan found a demand on every shared input */
    uint64_t written;        /* total output of the guest, in bytes */
    long long early_scan_us; /* time of an extra scan after guest output; 0: none */
    long long early_interval_us;
    long long earliest_us; /* limits CPU usage: no scan before this time, unless input arrives */
    long long changed_us;  /* when a demand last changed or input last arrived */
};

/* Call once per loop iteration while the guest runs. Scans for blocked reads if a scan is due. */
void demands_work(struct demands *demands, const struct plan *plan, const struct ends *ends,
                  const struct streams *streams);

/* Returns the microseconds until demands_work() must run, or -1 for no timeout. */
long long demands_timeout_us(const struct demands *demands, const struct streams *streams);

/*
 * Marks all demands for retransmission. Call after a reconnection, because the home node discards its demands
 * when the link breaks.
 */
void demands_rewind(struct demands *demands);

/* Queues a DEMAND frame for each demand that has not been sent to the home node. */
void demands_send(struct demands *demands, struct relay *relay);
