/* A second process in a deputy's process group. A signal to the group reaches both, and is then meant for
 * those too that the program has started where it is; one to the deputy alone is not. */
#pragma once
#include "deputy/signals.h"

#include <stdbool.h>
#include <sys/types.h>

struct sentinel {
    int fd; /* to the process; -1: there is none */
    pid_t pid;
    long long respawn_ms; /* no sooner is another one made: somebody may kill each, or allow no more */
    char **arguments;     /* of main: what ps shows */
};

/* What ps shows of this process: no user shall take it for his program, which has these arguments. */
void set_process_title(char **arguments, const char *name);

/* Once a round: has one where the deputy speaks for its group, and takes the signals of which it and the
 * deputy have heard. */
void sentinel_work(struct sentinel *sentinel, struct signal_queue *signals, int listener);

/* Milliseconds until witness_work wants to be called though nothing happened; -1: never. */
int sentinel_timeout_ms(const struct sentinel *sentinel, const struct signal_queue *signals);

/* Takes the last it has heard. Afterwards it is neither in the group nor in the session. */
void sentinel_stop(struct sentinel *sentinel, struct signal_queue *signals);
