/* Numbers, sends and replays the invalidations of the homefs file server. See invalidations.h. */
#include "sandbox/homefs/home/invalidations.h"

#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/replies.h"
#include "sandbox/homefs/home/watches.h"

#include <limits.h>
#include <pthread.h>
#include <stddef.h>
#include <string.h>

enum {
    /* Size of the replay buffer. This many invalidations may be in transit when a connection breaks. */
    MAX_INVALIDATIONS = 1 << 14,
    MAX_NEGATIVE_ENTRIES = 1 << 16,
};

/* A name whose lookup failed, and whose absence the remote kernel has cached. */
struct negative_entry {
    uint32_t directory;
    char name[60]; /* the absence of a longer name is not cached */
};

struct invalidation_state {
    _Atomic uint64_t invalidation_count;
    uint32_t next_negative_entry;
    struct negative_entry negative_entries[MAX_NEGATIVE_ENTRIES];
};

struct invalidation {
    struct fuse_out_header head;
    union {
        struct fuse_notify_inval_inode_out inode;
        struct change change;
        struct {
            struct entry_invalidation entry;
            char name[NAME_MAX + 1];
        };
    };
};

static struct invalidation_state *state; /* shared memory; outlives a killed worker process */
static pthread_mutex_t negative_entry_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_mutex_t invalidation_lock = PTHREAD_MUTEX_INITIALIZER;
static struct invalidation replay_buffer[MAX_INVALIDATIONS]; /* indexed by sequence number */
static uint64_t oldest_invalidation;                         /* lowest sequence number in replay_buffer */

void init_invalidation_log(void) {
    state = allocate_shared(sizeof *state, false);
}

void recover_invalidation_log(bool is_restart) {
    /*
     * A killed worker may have lost events. Skipping a sequence number makes a replay impossible, so the next
     * connection invalidates everything.
     */
    state->invalidation_count += is_restart;
    oldest_invalidation = state->invalidation_count + 1;
}

uint64_t last_invalidation(void) {
    return state->invalidation_count;
}

/*
 * Numbers an invalidation, stores a copy in the replay buffer, and sends the invalidation. The lock keeps the
 * messages in sequence order.
 */
static void send_invalidation(struct invalidation *invalidation, int code, size_t size) {
    invalidation->head =
        (struct fuse_out_header){.len = (uint32_t)(sizeof invalidation->head + size), .error = code};
    pthread_mutex_lock(&invalidation_lock);
    uint64_t number = ++state->invalidation_count;
    replay_buffer[number % MAX_INVALIDATIONS] = *invalidation;
    if (number - oldest_invalidation >= MAX_INVALIDATIONS)
        oldest_invalidation = number - MAX_INVALIDATIONS + 1;
    send_notification(&invalidation->head);
    pthread_mutex_unlock(&invalidation_lock);
}

void send_change(const struct change *change) {
    struct invalidation invalidation = {.change = *change};
    send_invalidation(&invalidation, NOTIFY_CHANGE, offsetof(struct change, name) + strlen(change->name));
}

void invalidate_inode(uint32_t id, bool data) {
    struct invalidation invalidation = {.inode = {.ino = id, .off = data ? 0 : -1}};
    send_invalidation(&invalidation, FUSE_NOTIFY_INVAL_INODE, sizeof invalidation.inode);
}

static void send_entry_invalidation(uint32_t directory, const char *name, uint32_t flags) {
    size_t length = strnlen(name, NAME_MAX);
    struct invalidation invalidation = {
        .entry = {.parent = directory, .namelen = (uint32_t)length, .flags = flags}};
    memcpy(invalidation.name, name, length);
    send_invalidation(&invalidation, FUSE_NOTIFY_INVAL_ENTRY, sizeof invalidation.entry + length + 1);
}

void invalidate_entry(uint32_t directory, const char *name) {
    send_entry_invalidation(directory, name, FUSE_EXPIRE_ONLY);
}

void drop_entry(uint32_t directory, const char *name) {
    send_entry_invalidation(directory, name, 0);
}

void invalidate_file(uint32_t id, bool data) {
    char name[NAME_MAX + 1];
    uint32_t directory = name_of_node(id, name);
    if (directory != 0) invalidate_entry(directory, name);
    if (type_of_node(id) != 0) invalidate_inode(id, data);
}

void invalidate_mount_name(uint32_t directory, const char *name, bool is_unmounted) {
    record_change(directory);
    (is_unmounted ? drop_entry : invalidate_entry)(directory, name);
}

void invalidate_names_below(uint32_t top) {
    char name[NAME_MAX + 1];
    for (uint32_t id = FUSE_ROOT_ID; id <= highest_node(); id++) {
        uint32_t directory = is_node_below(id, top) ? name_of_node(id, name) : 0;
        if (directory != 0) invalidate_mount_name(directory, name, false);
    }
}

bool track_negative_entry(uint32_t directory, const char *name) {
    if (!is_watched(directory) || strlen(name) >= sizeof state->negative_entries->name) return false;
    pthread_mutex_lock(&negative_entry_lock);
    struct negative_entry *slot =
                              &state->negative_entries[state->next_negative_entry++ % MAX_NEGATIVE_ENTRIES],
                          evicted = *slot;
    slot->directory = directory;
    memcpy(slot->name, name, strlen(name) + 1);
    pthread_mutex_unlock(&negative_entry_lock);
    if (evicted.directory != 0) invalidate_entry(evicted.directory, evicted.name);
    return true;
}

void invalidate_cached_files(void) {
    record_change(0);
    for (uint32_t id = 1; id <= highest_node(); id++) invalidate_file(id, true);
    for (const struct negative_entry *at = state->negative_entries;
         at < state->negative_entries + MAX_NEGATIVE_ENTRIES; at++)
        if (at->directory != 0) invalidate_entry(at->directory, at->name);
}

uint64_t send_marker(void) {
    struct {
        struct fuse_out_header head;
        uint64_t count;
    } marker = {.head = {.len = sizeof marker, .error = NOTIFY_MARKER}};
    pthread_mutex_lock(&invalidation_lock);
    marker.count = state->invalidation_count;
    send_notification(&marker.head);
    pthread_mutex_unlock(&invalidation_lock);
    return marker.count;
}

bool replay_invalidations(struct tls_link *connection, struct hello *hello, bool *can_replay) {
    pthread_mutex_lock(&invalidation_lock);
    *can_replay = hello->invalidation_count <= state->invalidation_count &&
                  hello->invalidation_count + 1 >= oldest_invalidation;
    if (!*can_replay) hello->invalidation_count = state->invalidation_count;
    const bool sent = tls_link_send(connection, hello, sizeof *hello);
    if (sent) set_reply_link(connection);
    for (uint64_t number = hello->invalidation_count + 1; sent && number <= state->invalidation_count;
         number++)
        send_notification(&replay_buffer[number % MAX_INVALIDATIONS].head);
    pthread_mutex_unlock(&invalidation_lock);
    return sent;
}
