/*
 * Rollback state of each remote process tree, in the homefs file server on the home node. A savepoint is an
 * increasing number that the agent sets when it checkpoints a tree. The undo logs (append-log.c,
 * content-log.c, name-log.c) tag each file change with the latest savepoint. If the remote node fails, the
 * changes are rolled back, so that the tree can restart from its checkpoint.
 */
#include "homefs/home/savepoints.h"

#include "lib/agent-link.h"
#include "lib/supervisor.h"

#include <pthread.h>
#include <stdlib.h>

enum { MAX_TREES = 4096 };

struct tree_state {
    uint32_t pid;
    uint64_t last_savepoint;
    uint64_t unrecoverable_since; /* see mark_unrecoverable() */
    uint64_t skipped_since;       /* see mark_incomplete() */
    uint64_t rollback_savepoint;  /* see rollback_target() */
    uint32_t skipped_count;
};

static struct {
    uint64_t savepoint;
    bool is_fenced;
    uint32_t count;
    struct tree_state entries[MAX_TREES];
} *trees; /* shared memory; outlives a killed worker process */
/* Lock order: an undo log's lock first, then this lock. */
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_savepoints(void) {
    trees = allocate_shared(sizeof *trees, true);
}

/*
 * Takes `state_lock` and returns the tree's state. A tree without a savepoint gets a scratch entry that
 * counts as unrecoverable.
 */
static struct tree_state *lock_tree(uint32_t pid) {
    static struct tree_state unknown;
    pthread_mutex_lock(&state_lock);
    for (struct tree_state *at = trees->entries; at < trees->entries + trees->count; at++)
        if (at->pid == pid) return at;
    unknown = (struct tree_state){.unrecoverable_since = UINT64_MAX};
    return &unknown;
}

static void unlock_trees(void) {
    pthread_mutex_unlock(&state_lock);
}

/*
 * Returns a free entry, or else reuses the entry with the oldest savepoint, whose tree has probably exited.
 */
static struct tree_state *allocate_tree(void) {
    if (trees->count < MAX_TREES) return &trees->entries[trees->count++];
    struct tree_state *oldest = trees->entries;
    for (struct tree_state *at = trees->entries; at < trees->entries + MAX_TREES; at++)
        if (at->last_savepoint < oldest->last_savepoint) oldest = at;
    return oldest;
}

void handle_savepoint_frame(const struct frame *frame) {
    TreeSavepoint *request = UNPACK_OR_EXIT(tree_savepoint, frame);
    uint64_t savepoint = request->savepoint;
    uint32_t pid = request->pid;
    free_control(request);
    struct tree_state *tree = lock_tree(pid);
    if (pid != 0 && savepoint > trees->savepoint) {
        if (tree->pid != pid) {
            tree = allocate_tree();
            *tree = (struct tree_state){.pid = pid, .unrecoverable_since = savepoint - 1};
        }
        tree->last_savepoint = trees->savepoint = savepoint;
    }
    unlock_trees();
}

uint64_t latest_savepoint(void) {
    return trees->savepoint;
}

bool has_savepoint(uint32_t pid) {
    bool is_present = lock_tree(pid)->last_savepoint != 0;
    unlock_trees();
    return is_present;
}

bool is_undo_logged(uint32_t pid) {
    bool logged = lock_tree(pid)->unrecoverable_since < trees->savepoint;
    unlock_trees();
    return logged;
}

void mark_unrecoverable(uint32_t pid, uint64_t savepoint) {
    struct tree_state *tree = lock_tree(pid);
    if (savepoint > tree->unrecoverable_since) tree->unrecoverable_since = savepoint;
    unlock_trees();
}

void mark_all_unrecoverable(void) {
    pthread_mutex_lock(&state_lock);
    for (uint32_t i = 0; i < trees->count; i++) trees->entries[i].unrecoverable_since = trees->savepoint;
    unlock_trees();
}

void mark_incomplete(uint32_t pid, uint64_t savepoint) {
    struct tree_state *tree = lock_tree(pid);
    if (savepoint > tree->skipped_since) tree->skipped_since = savepoint;
    unlock_trees();
}

void begin_rollback(const Rollback *request) {
    pthread_mutex_lock(&state_lock);
    for (uint32_t i = 0; i < trees->count; i++)
        trees->entries[i].rollback_savepoint = trees->entries[i].skipped_count = 0;
    unlock_trees();
    for (size_t i = 0; i < request->n_trees; i++) {
        uint64_t savepoint = request->trees[i]->savepoint;
        lock_tree(request->trees[i]->pid)->rollback_savepoint = savepoint;
        unlock_trees();
    }
}

uint64_t rollback_target(uint32_t pid) {
    uint64_t savepoint = lock_tree(pid)->rollback_savepoint;
    unlock_trees();
    return savepoint;
}

bool is_in_rollback(uint32_t pid, uint64_t savepoint) {
    uint64_t since = rollback_target(pid);
    return since != 0 && savepoint >= since;
}

bool is_unrecoverable(uint32_t pid) {
    const struct tree_state *tree = lock_tree(pid);
    bool unrecoverable = tree->unrecoverable_since >= tree->rollback_savepoint;
    unlock_trees();
    return unrecoverable;
}

void count_skipped_change(uint32_t pid) {
    lock_tree(pid)->skipped_count++;
    unlock_trees();
}

void finish_rollback(uint8_t type, const Rollback *request) {
    uint32_t *counts = calloc(request->n_trees + 1, sizeof *counts);
    if (counts == NULL) kill_self();
    for (size_t i = 0; i < request->n_trees; i++) {
        uint64_t savepoint = request->trees[i]->savepoint;
        const struct tree_state *tree = lock_tree(request->trees[i]->pid);
        /* Changes that were never logged, or were evicted from the logs, cannot be counted. Report 1 then. */
        bool uncounted = tree->unrecoverable_since >= savepoint || tree->skipped_since >= savepoint;
        counts[i] = tree->skipped_count > 0 ? tree->skipped_count : uncounted;
        unlock_trees();
    }
    reply_to_agent(type,
                   CONTROL(rollback_result, .n_changes_left = request->n_trees, .changes_left = counts));
    free(counts);
}

void set_fenced(void) {
    trees->is_fenced = true;
}

bool is_server_fenced(void) {
    return trees->is_fenced;
}
