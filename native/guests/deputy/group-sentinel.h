/*
 * The sentinel is a second process in the process group of a deputy, the relay that replaces a migrated
 * process on its home node. A signal for the whole group reaches both processes. Such a signal must also be
 * delivered to the children that the program has forked on the remote node. A signal that reaches only the
 * deputy is delivered only to the deputy's own remote process.
 */
#pragma once
#include "guests/deputy/signals.h"

#include <stdbool.h>
#include <sys/types.h>

struct sentinel {
    int fd; /* socket to the sentinel; -1 if no sentinel runs */
    pid_t pid;
    /*
     * Earliest time to start another sentinel. The delay avoids a fork loop when every sentinel is killed or
     * the process limit is reached.
     */
    long long respawn_ms;
    char **arguments; /* argv of main(), which ps displays */
};

/*
 * Call once per loop iteration. Keeps a sentinel running if this deputy forwards the signals of its process
 * group, and queues a group signal for each signal that both processes have received. `listener` is the
 * deputy's listening socket, which the sentinel inherits.
 */
void sentinel_work(struct sentinel *sentinel, struct signal_queue *signals, int listener);

/* Returns the milliseconds until sentinel_work() must run even without an event, or -1 for no timeout. */
int sentinel_timeout_ms(const struct sentinel *sentinel, const struct signal_queue *signals);

/*
 * Collects the sentinel's last signals and ends the sentinel. Afterwards the sentinel is no longer in the
 * deputy's process group or session.
 */
void sentinel_stop(struct sentinel *sentinel, struct signal_queue *signals);

/* Starts a sentinel after sentinel_stop(), once the deputy has created a new process group. */
void sentinel_restart(struct sentinel *sentinel, struct signal_queue *signals, int listener);
