/*
 * krg-offsets, the shim's helper for shared files: regular files whose open file description stays on the
 * home node (docs/design/shared-files.md). The helper holds a copy of each of the guest's descriptions, binds
 * the copy to the home's description, and exchanges the offsets when the relay asks. These calls can wait for
 * the home node, which neither the monitor nor the relay may do without a limit.
 */
#pragma once
#include "guests/shim/lease.h"
#include "guests/shim/plan.h"

#include <stdbool.h>

/* The occasion of an exchange. */
enum exchange {
    EXCHANGE_OUTPUT, /* an event leaves the guest, so a seek must go home first */
    EXCHANGE_INPUT,  /* an event comes from the home node, where the offset has moved */
    EXCHANGE_DUMP,   /* the guest is frozen */
    EXCHANGE_EXIT,   /* a process of the guest has exited */
};

/* The relay's connection to the helper. */
struct offset_keeper {
    int socket;      /* 0: the guest has no shared file */
    bool is_pending; /* an exchange has timed out, and its reply is still due */
};

/* Whether the guest has a shared file open. */
bool has_shared_files(const struct plan *plan);

/* Forks the helper. Call in the monitor, while the guest is paused. Returns the relay's socket, or -1. */
int fork_offset_keeper(const struct plan *plan);

/* Waits until the helper behind `socket` has bound all files. Returns false after fail(). */
bool await_bound_files(struct offset_keeper *keeper, int socket);

/*
 * Exchanges the offsets of all shared files, and enforces `lease` meanwhile. Returns false if the home node
 * has not answered in a few seconds. Kills the shim if the helper has died, because a seek could be lost.
 */
bool exchange_offsets(struct offset_keeper *keeper, enum exchange occasion, struct lease *lease);

/* Takes the late reply to an exchange, if it has arrived. */
void collect_exchange(struct offset_keeper *keeper);

/*
 * For a guest on its home node, which gets the real descriptions: receives them from the agent at the plan's
 * `files_address`, and stores each in `by_channel`. Returns false after fail().
 */
bool receive_shared_files(const struct plan *plan, int by_channel[MAX_CHANNELS]);
