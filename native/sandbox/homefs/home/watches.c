/*
 * Table of fanotify watches, in the homefs file server on the home node. Tracks the inodes whose changes are
 * reported, and the inodes that changed recently. event-queue.c reads the events. Every `id` is a FUSE
 * node ID (see inodes.h).
 */
#include "sandbox/homefs/home/watches.h"

#include "base/files/file-system-types.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/home/fanotify-groups.h"

#include <fcntl.h>
#include <pthread.h>
#include <stddef.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/vfs.h>
#include <unistd.h>

enum {
    HANDLE_BYTES = 48, /* as of Linux 6.18, btrfs has the longest file handles: 40 bytes */
    BUCKETS = 1 << 16,
    MAX_RECENT = 256,
    /*
     * AT_HANDLE_FID (Linux 6.5): requests a handle that identifies a file but need not be able to open the
     * file. Overlay file systems support such handles too.
     */
    HANDLE_FID = 0x200,
};

static const uint64_t WATCHED_EVENTS = FAN_CREATE | FAN_DELETE | FAN_MOVED_FROM | FAN_MOVED_TO | FAN_MODIFY |
                                       FAN_CLOSE_WRITE | FAN_ATTRIB | FAN_EVENT_ON_CHILD | FAN_ONDIR;

struct watch {
    bool is_active;   /* fanotify reports this machine's changes to the inode */
    bool is_local;    /* no other machine or FUSE server can change the inode */
    bool is_writable; /* by the server's user; valid after a failed attempt to watch the inode */
    uint32_t next, length;
    unsigned char handle[HANDLE_BYTES];
};

struct watch_state {
    uint64_t count;
    /*
     * Ring buffer of the FUSE node IDs that changed last, indexed by `count`. 0 means that anything may have
     * changed.
     */
    uint32_t recent[MAX_RECENT];
    struct watch watches[MAX_NODES]; /* indexed by FUSE node ID */
};

static struct watch_state *state; /* shared memory; outlives a killed worker process */
static uint32_t buckets[BUCKETS];
static pthread_mutex_t watch_lock = PTHREAD_MUTEX_INITIALIZER;

bool init_watches(void) {
    state = allocate_shared(sizeof *state, false);
    return init_fanotify_groups();
}

static uint32_t *bucket_of(const unsigned char *handle, size_t length) {
    uint32_t hash = 2166136261U; /* FNV-1a */
    while (length-- > 0) hash = (hash ^ *handle++) * 16777619U;
    return &buckets[hash % BUCKETS];
}

static void index_watch(uint32_t id) {
    struct watch *watch = &state->watches[id];
    uint32_t *bucket = bucket_of(watch->handle, watch->length);
    watch->next = *bucket;
    *bucket = id;
}

void recover_watch(uint32_t id) {
    if (state->watches[id].is_active) index_watch(id);
}

static bool read_handle(struct watch *watch, int fd) {
    struct {
        struct file_handle head;
        unsigned char bytes[HANDLE_BYTES];
    } handle = {.head.handle_bytes = HANDLE_BYTES};
    int mount;
    if (name_to_handle_at(fd, "", &handle.head, &mount, AT_EMPTY_PATH | HANDLE_FID) != 0 &&
        name_to_handle_at(fd, "", &handle.head, &mount, AT_EMPTY_PATH) != 0)
        return false;
    watch->length = handle.head.handle_bytes;
    memcpy(watch->handle, handle.bytes, watch->length);
    return true;
}

void watch_node(uint32_t id, int fd) {
    struct watch *watch = &state->watches[id];
    if (watch->is_active) return;
    bool is_local = is_on_local_file_system(fd); /* can wait for a server, so no lock is held */
    pthread_mutex_lock(&watch_lock);
    if (!watch->is_active && read_handle(watch, fd) && add_fanotify_mark(fd, WATCHED_EVENTS)) {
        index_watch(id);
        watch->is_local = is_local;
        watch->is_active = true;
    }
    pthread_mutex_unlock(&watch_lock);
    if (!watch->is_active) watch->is_writable = faccessat(fd, "", W_OK, AT_EMPTY_PATH | AT_EACCESS) == 0;
}

void unwatch_node(uint32_t id, int fd) {
    struct watch *watch = &state->watches[id];
    pthread_mutex_lock(&watch_lock);
    if (watch->is_active) {
        uint32_t *at = bucket_of(watch->handle, watch->length);
        while (*at != id) at = &state->watches[*at].next;
        *at = watch->next;
        if (fd >= 0) remove_fanotify_mark(fd, WATCHED_EVENTS);
    }
    watch->is_active = watch->is_writable = false;
    pthread_mutex_unlock(&watch_lock);
}

bool has_watch(uint32_t id) {
    return id < MAX_NODES && state->watches[id].is_active;
}

bool may_miss_user_changes(uint32_t id) {
    return id < MAX_NODES && !state->watches[id].is_active && state->watches[id].is_writable;
}

bool is_watched(uint32_t id) {
    return has_watch(id) && state->watches[id].is_local;
}

uint64_t current_change_count(void) {
    return __atomic_load_n(&state->count, __ATOMIC_ACQUIRE);
}

bool has_changed(uint64_t since, uint32_t id) {
    uint64_t now = current_change_count();
    if (now - since >= MAX_RECENT) return true;
    for (; since < now; since++) {
        uint32_t changed = __atomic_load_n(&state->recent[(since + 1) % MAX_RECENT], __ATOMIC_RELAXED);
        if (changed == 0 || changed == id) return true;
    }
    return false;
}

/* Needs a lock although only one thread reads events, because other threads call invalidate_all(). */
void record_change(uint32_t id) {
    static pthread_mutex_t count_lock = PTHREAD_MUTEX_INITIALIZER;
    pthread_mutex_lock(&count_lock);
    uint64_t count = state->count + 1;
    __atomic_store_n(&state->recent[count % MAX_RECENT], id, __ATOMIC_RELAXED);
    __atomic_store_n(&state->count, count, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&count_lock);
}

uint32_t find_watch(const struct file_handle *handle, uint32_t after) {
    pthread_mutex_lock(&watch_lock);
    uint32_t found = 0;
    for (uint32_t id = *bucket_of(handle->f_handle, handle->handle_bytes); id != 0;
         id = state->watches[id].next)
        if (id > after && (found == 0 || id < found) && state->watches[id].length == handle->handle_bytes &&
            memcmp(state->watches[id].handle, handle->f_handle, handle->handle_bytes) == 0)
            found = id;
    pthread_mutex_unlock(&watch_lock);
    return found;
}
