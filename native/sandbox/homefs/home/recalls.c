/* Recall of mapped files that a local process opens. See recalls.h. */
#include "sandbox/homefs/home/recalls.h"

#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/home/fanotify-groups.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/inodes.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/fanotify.h>

enum {
    MAX_OWNED_FILES = 256,
    MAX_OPENERS = 64,
    MAX_TREES = 16,
    /*
     * An opener is checked repeatedly, at doubling intervals. The event precedes the opener's descriptor, and
     * the first migration may be refused for a temporary reason. The checks end after LAST_CHECK_TICKS,
     * unless the opener still wants a file.
     */
    TICK_MS = 10,
    LAST_CHECK_TICKS = 512,
    MAX_INTERVAL_TICKS = 2048,
};

static struct owned_file {
    uint32_t node; /* 0: free slot */
    const void *marker;
} files[MAX_OWNED_FILES];

static struct opener {
    uint32_t pid; /* 0: free slot */
    unsigned ticks;
    uint32_t closed_node; /* a file that the process had open for writing, or 0 */
} openers[MAX_OPENERS];

static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t opened = PTHREAD_COND_INITIALIZER;

static void change_mark(uint32_t node, bool is_wanted) {
    int fd = pin_node(node);
    if (fd < 0) return;
    if (is_wanted) add_fanotify_mark(fd, FAN_OPEN);
    else remove_fanotify_mark(fd, FAN_OPEN);
    unpin_node(node);
}

static void replace_entry(uint32_t node, struct owned_file replacement) {
    struct owned_file *at = files;
    pthread_mutex_lock(&state_lock);
    while (at < files + MAX_OWNED_FILES && at->node != node) at++;
    if (at < files + MAX_OWNED_FILES) *at = replacement;
    pthread_mutex_unlock(&state_lock);
}

void watch_owned_file(uint32_t node, const void *marker) {
    replace_entry(0, (struct owned_file){node, marker});
    change_mark(node, true);
}

void unwatch_owned_file(uint32_t node) {
    change_mark(node, false);
    replace_entry(node, (struct owned_file){0});
}

void note_foreign_open(uint32_t pid) {
    static unsigned next;
    struct opener *at = openers;
    pthread_mutex_lock(&state_lock);
    while (at < openers + MAX_OPENERS && at->pid != pid) at++;
    if (at == openers + MAX_OPENERS) openers[next++ % MAX_OPENERS] = (struct opener){.pid = pid};
    else if (at->ticks > 1) at->ticks = 0;
    pthread_cond_signal(&opened);
    pthread_mutex_unlock(&state_lock);
}

void note_foreign_close(uint32_t pid, uint32_t node) {
    pthread_mutex_lock(&state_lock);
    for (struct opener *at = openers; at < openers + MAX_OPENERS; at++)
        for (const struct owned_file *file = files; at->pid == pid && file < files + MAX_OWNED_FILES; file++)
            if (file->node == node) at->closed_node = node;
    pthread_mutex_unlock(&state_lock);
}

/* Returns whether a recall was requested. Releases `state_lock` during the queries. */
static bool check_opener_locked(uint32_t pid, uint32_t closed_node) {
    uint32_t trees[MAX_TREES];
    bool is_requested = false;
    for (const struct owned_file *at = files; at < files + MAX_OWNED_FILES; at++) {
        const struct owned_file file = *at;
        if (file.node == 0) continue;
        pthread_mutex_unlock(&state_lock);
        size_t count = is_local_writer(pid, file.marker, file.node == closed_node)
                           ? list_mapping_trees(file.node, trees, MAX_TREES)
                           : 0;
        if (count > 0) notify_agent(FRAME_RECALL, CONTROL(recall, .n_pids = count, .pids = trees));
        is_requested |= count > 0;
        pthread_mutex_lock(&state_lock);
    }
    return is_requested;
}

static void advance_opener_locked(struct opener *opener) {
    uint32_t pid = opener->pid, ticks = ++opener->ticks;
    if (pid == 0 || (ticks & (ticks - 1)) != 0) return;
    if (ticks > LAST_CHECK_TICKS) opener->closed_node = 0;
    if (ticks > MAX_INTERVAL_TICKS) opener->ticks = MAX_INTERVAL_TICKS;
    bool is_requested = check_opener_locked(pid, opener->closed_node);
    /* The slot may have been reset during the check. */
    if (!is_requested && opener->ticks >= LAST_CHECK_TICKS) opener->pid = 0;
}

static void *run_recall_thread(void *unused) {
    pthread_mutex_lock(&state_lock);
    for (bool is_idle = false;;) {
        if (is_idle) pthread_cond_wait(&opened, &state_lock);
        pthread_mutex_unlock(&state_lock);
        poll(NULL, 0, TICK_MS);
        pthread_mutex_lock(&state_lock);
        for (struct opener *at = openers; at < openers + MAX_OPENERS; at++) advance_opener_locked(at);
        is_idle = true;
        for (const struct opener *at = openers; at < openers + MAX_OPENERS; at++) is_idle &= at->pid == 0;
    }
    return unused;
}

void start_recalls(void) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, run_recall_thread, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
}
