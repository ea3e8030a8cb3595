/*
 * The state of one rollback in the homefs file server on the home node. undo-log.h runs the rollback, and the
 * logs of contents and of names each check and undo their part.
 */
#pragma once
#include "base/agent/control.h"

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

/* The rollback of one tree. */
struct rollback {
    uint32_t tree_pid;
    uint64_t savepoint;
    /*
     * The Unix time at which the tree left this server's sandbox, or UINT64_MAX. Later changes are the
     * concern of the file server of the next sandbox.
     */
    uint64_t departed_ms;
    bool is_dry_run; /* see dry-run.h */
    RollbackOutcome outcome;
    char path[PATH_MAX]; /* the file that stopped the rollback */
};

/* Whether the rollback covers a change that `tree_pid` made while `savepoint` was the latest. */
bool is_in_rollback(const struct rollback *rollback, uint32_t tree_pid, uint64_t savepoint);

/*
 * Records why the rollback stops, and returns false. The file is `name` in the FUSE node `id`, or the node
 * itself if `name` is empty.
 */
bool stop_rollback(struct rollback *rollback, RollbackOutcome outcome, uint32_t id, const char *name);
