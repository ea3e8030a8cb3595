/* The lease of a program that is begun again elsewhere when its home hears nothing more of its host: it runs
 * only as long as its home has lately said so. */
#pragma once
#include "lib/frames.h"
#include "shim/plan.h"

#include <stdbool.h>

/* Times are in ms of CLOCK_BOOTTIME, which goes on while the machine sleeps. */
struct lease {
    bool granted;
    bool frozen;
    bool renews; /* the home wants to be asked */
    int timer;   /* timerfd that ends at `until_ms`; 0: none yet */
    long long expires_ms, next_renewal_ms;
};

/* A LEASE frame: the home wants to be asked, or answers. */
void lease_handle(struct lease *lease, const struct plan *plan, const struct frame *frame);

/* Has the program stand still if its time is over. */
void lease_enforce(struct lease *lease, const struct plan *plan);

/* Asks the home for more time when that is due; there is a path to it. */
void lease_renew(struct lease *lease, struct connection *connection);

/* Milliseconds until the home is to be asked; -1: it is not. */
int lease_timeout_ms(const struct lease *lease);
