/*
 * Rollback state of each remote process tree, in the homefs file server on the home node. A savepoint is an
 * increasing number that the agent sets when it checkpoints a tree. The undo log (content-log.c and
 * name-log.c) tags each file change with the latest savepoint. If the remote node fails, the changes are
 * rolled back, so that the tree can restart from its checkpoint.
 */
#include "sandbox/homefs/home/savepoints.h"

#include "sandbox/common/agent-link.h"
#include "sandbox/homefs/home/undo-store.h"

#include <pthread.h>
#include <stdatomic.h>

enum { MAX_TREES = 4096 };

struct tree_state {
    uint32_t pid;
    uint64_t last_savepoint;
    uint64_t unrecoverable_since;                                        /* see mark_unrecoverable() */
    enum { REQUEST_NONE, REQUEST_DUE, REQUEST_SENT } checkpoint_request; /* see request_checkpoint() */
};

static struct {
    uint64_t savepoint;
    bool is_fenced;
    _Atomic bool has_due_requests;
    uint32_t count;
    struct tree_state entries[MAX_TREES];
} *trees; /* see allocate_log() */
/* Lock order: an undo log's lock first, then this lock. */
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_savepoints(void) {
    trees = allocate_log(sizeof *trees);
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
    bool supersedes_earlier = request->supersedes_earlier;
    free_control(request);
    struct tree_state *tree = lock_tree(pid);
    if (pid != 0 && savepoint > trees->savepoint) {
        if (tree->pid != pid) {
            tree = allocate_tree();
            *tree = (struct tree_state){.pid = pid, .unrecoverable_since = savepoint - 1};
        }
        if (supersedes_earlier && tree->unrecoverable_since < savepoint)
            tree->unrecoverable_since = savepoint - 1;
        tree->last_savepoint = trees->savepoint = savepoint;
        tree->checkpoint_request = REQUEST_NONE;
    }
    unlock_trees();
}

uint64_t latest_savepoint(void) {
    return trees->savepoint;
}

uint64_t last_savepoint_of(uint32_t pid) {
    uint64_t savepoint = lock_tree(pid)->last_savepoint;
    unlock_trees();
    return savepoint;
}

bool is_undo_logged(uint32_t pid) {
    bool logged = lock_tree(pid)->unrecoverable_since < trees->savepoint;
    unlock_trees();
    return logged;
}

bool is_log_complete(uint32_t pid, uint64_t savepoint) {
    const bool is_complete = lock_tree(pid)->unrecoverable_since < savepoint;
    unlock_trees();
    return is_complete;
}

void request_checkpoint(uint32_t pid, uint64_t savepoint) {
    struct tree_state *tree = lock_tree(pid);
    if (tree->pid != 0 && savepoint >= tree->last_savepoint && tree->checkpoint_request == REQUEST_NONE) {
        tree->checkpoint_request = REQUEST_DUE;
        trees->has_due_requests = true;
    }
    unlock_trees();
}

void send_checkpoint_requests(void) {
    if (!trees->has_due_requests || !atomic_exchange(&trees->has_due_requests, false)) return;
    for (uint32_t i = 0; i < trees->count; i++) {
        pthread_mutex_lock(&state_lock);
        const struct tree_state tree = trees->entries[i];
        if (tree.checkpoint_request == REQUEST_DUE) trees->entries[i].checkpoint_request = REQUEST_SENT;
        unlock_trees();
        if (tree.checkpoint_request == REQUEST_DUE)
            notify_agent(FRAME_UNDO_LOG_FULL,
                         CONTROL(tree_savepoint, .pid = tree.pid, .savepoint = tree.last_savepoint));
    }
}

static void forbid_rollback(uint32_t pid, uint64_t savepoint) {
    struct tree_state *tree = lock_tree(pid);
    if (savepoint > tree->unrecoverable_since) tree->unrecoverable_since = savepoint;
    unlock_trees();
}

void mark_unrecoverable(uint32_t pid, uint64_t savepoint) {
    forbid_rollback(pid, savepoint);
    request_checkpoint(pid, savepoint);
}

void mark_all_unrecoverable(void) {
    for (uint32_t i = 0; i < trees->count; i++) mark_unrecoverable(trees->entries[i].pid, trees->savepoint);
}

void mark_unloggable(uint32_t pid) {
    forbid_rollback(pid, trees->savepoint);
}

void set_fenced(void) {
    trees->is_fenced = true;
}

bool is_server_fenced(void) {
    return trees->is_fenced;
}
