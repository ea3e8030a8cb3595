/*
 * Cache invalidation, in the homefs file server on the home node. The remote node's kernel caches names,
 * attributes and data for an hour. This module reads the fanotify events of watches.c and sends a FUSE
 * invalidation when any process other than this server changes a watched file. Invalidations are numbered,
 * and the latest are kept in `replay_buffer` to be sent again after a reconnection.
 */
#include "homefs/home/cache-invalidation.h"

#include "homefs/home/content-log.h"
#include "homefs/home/inodes.h"
#include "homefs/home/replies.h"
#include "homefs/home/watches.h"
#include "lib/errors.h"
#include "lib/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stddef.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    /* Size of the replay buffer. This many invalidations may be in transit when a connection breaks. */
    MAX_INVALIDATIONS = 1 << 14,
    MAX_NEGATIVE_ENTRIES = 1 << 16,
};

static const uint64_t NAME_EVENTS = FAN_CREATE | FAN_DELETE | FAN_MOVED_FROM | FAN_MOVED_TO;
/*
 * A write through a mapping causes no event. FAN_CLOSE_WRITE follows when the writer has both closed and
 * unmapped the file.
 */
static const uint64_t DATA_EVENTS = FAN_MODIFY | FAN_CLOSE_WRITE;

/* A name whose lookup failed, and whose absence the remote kernel has cached. */
struct negative_entry {
    uint32_t directory;
    char name[60]; /* the absence of a longer name is not cached */
};

struct invalidation_state {
    uint64_t invalidation_count;
    uint32_t next_negative_entry;
    struct negative_entry negative_entries[MAX_NEGATIVE_ENTRIES];
};

struct invalidation {
    struct fuse_out_header head;
    union {
        struct fuse_notify_inval_inode_out inode;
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

bool init_invalidation(void) {
    state = allocate_shared(sizeof *state, false);
    return init_watches();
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

static void invalidate_inode(uint32_t id, bool data) {
    struct invalidation invalidation = {.inode = {.ino = id, .off = data ? 0 : -1}};
    send_invalidation(&invalidation, FUSE_NOTIFY_INVAL_INODE, sizeof invalidation.inode);
}

/*
 * Uses FUSE_EXPIRE_ONLY, so that the remote kernel revalidates the name instead of dropping the dentry.
 * Mounts on that name and working directories therefore stay intact.
 */
static void invalidate_entry(uint32_t directory, const char *name) {
    size_t length = strnlen(name, NAME_MAX);
    struct invalidation invalidation = {
        .entry = {.parent = directory, .namelen = (uint32_t)length, .flags = FUSE_EXPIRE_ONLY}};
    memcpy(invalidation.name, name, length);
    send_invalidation(&invalidation, FUSE_NOTIFY_INVAL_ENTRY, sizeof invalidation.entry + length + 1);
}

/*
 * Invalidates both a file's name and its inode. The kernel ignores an invalidation for an inode that it does
 * not know yet, as during a lookup in progress. Invalidating the name first closes this race, because the
 * kernel waits for the lookup to finish.
 */
static void invalidate_file(uint32_t id, bool data) {
    char name[NAME_MAX + 1];
    uint32_t directory = name_of_node(id, name);
    if (directory != 0) invalidate_entry(directory, name);
    if (type_of_node(id) != 0) invalidate_inode(id, data);
}

void invalidate_all(void) {
    record_change(0);
    for (uint32_t id = 1; id <= highest_node(); id++) invalidate_file(id, true);
    for (const struct negative_entry *at = state->negative_entries;
         at < state->negative_entries + MAX_NEGATIVE_ENTRIES; at++)
        if (at->directory != 0) invalidate_entry(at->directory, at->name);
}

static void *run_invalidate_all(void *unused) {
    invalidate_all();
    return unused;
}

void invalidate_all_in_background(void) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, run_invalidate_all, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
    pthread_detach(thread);
}

bool track_negative_entry(uint32_t directory, const char *name) {
    if (!is_watched(directory) || strlen(name) >= sizeof state->negative_entries->name) return false;
    pthread_mutex_lock(&negative_entry_lock);
    struct negative_entry *slot =
                              &state->negative_entries[state->next_negative_entry++ % MAX_NEGATIVE_ENTRIES],
                          evicted = *slot;
    slot->directory = directory;
    strcpy(slot->name, name);
    pthread_mutex_unlock(&negative_entry_lock);
    if (evicted.directory != 0) invalidate_entry(evicted.directory, evicted.name);
    return true;
}

static void invalidate_child(uint32_t directory, const char *name, uint64_t event_mask) {
    struct stat file;
    record_change(directory);
    if (name[0] == '\0' || strcmp(name, ".") == 0) {
        invalidate_inode(directory, false);
        return;
    }
    /* The name goes before the inode; see invalidate_file(). */
    invalidate_entry(directory, name);
    if ((event_mask & NAME_EVENTS) != 0) invalidate_inode(directory, true); /* the cached listing */
    int fd = pin_node(directory);
    if (fd < 0) return;
    bool found = fstatat(fd, name, &file, AT_SYMLINK_NOFOLLOW) == 0;
    unpin_node(directory);
    if (found && (event_mask & FAN_MODIFY) != 0) log_foreign_change(NO_TREE, &file);
    uint32_t id = found ? find_node(&file) : 0;
    if (id == 0) return;
    record_change(id);
    invalidate_inode(id, (event_mask & DATA_EVENTS) != 0);
}

static void log_foreign_write(uint32_t id) {
    struct stat file;
    int fd = pin_node(id);
    if (fd < 0) return;
    if (fstat(fd, &file) == 0) log_foreign_change(NO_TREE, &file);
    unpin_node(id);
}

static void handle_event(const struct fanotify_event_metadata *event, pid_t self) {
    const char *at = (const char *)(event + 1), *end = (const char *)event + event->event_len;
    const struct fanotify_event_info_fid *info;
    if ((event->mask & FAN_Q_OVERFLOW) != 0) {
        log_foreign_change(NO_TREE, NULL);
        invalidate_all();
    }
    /* The remote kernel already knows about changes that this server made on its behalf. */
    if (event->pid == self) return;
    /* An event identifies both the parent directory, with the name, and the file. Either may be watched. */
    for (; at + sizeof *info < end; at += info->hdr.len) {
        info = (const void *)at;
        const struct file_handle *handle = (const void *)info->handle;
        uint32_t id = find_watch(handle);
        if (id == 0) continue;
        if (info->hdr.info_type == FAN_EVENT_INFO_TYPE_DFID_NAME) {
            invalidate_child(id, (const char *)handle->f_handle + handle->handle_bytes, event->mask);
        } else {
            if ((event->mask & FAN_MODIFY) != 0) log_foreign_write(id);
            record_change(id);
            invalidate_file(id, (event->mask & DATA_EVENTS) != 0);
        }
    }
}

/* Events have variable length and may be misaligned in the buffer, so each event is copied first. */
static void handle_events(const char *at, const char *end, pid_t self) {
    _Alignas(8) char copy[1024];
    struct fanotify_event_metadata *event = (void *)copy;
    for (; at < end; at += event->event_len) {
        size_t left = (size_t)(end - at);
        memcpy(copy, at, left < sizeof copy ? left : sizeof copy);
        handle_event(event, self);
    }
}

static void *read_events(void *unused) {
    static char buffer[1 << 16];
    const pid_t self = getpid();
    for (;;) {
        ssize_t length = read(fanotify_descriptor(), buffer, sizeof buffer);
        if (length < 0 && errno != EINTR) return unused;
        if (length > 0) handle_events(buffer, buffer + length, self);
    }
}

void start_invalidation(bool is_restart) {
    pthread_t thread;
    for (uint32_t id = 1; id <= highest_node(); id++) recover_watch(id);
    if (!is_watched(FUSE_ROOT_ID)) {
        int root = pin_node(FUSE_ROOT_ID);
        /* Remove any marks from before a reset_worker(), which cleared the table of watches. */
        fanotify_mark(fanotify_descriptor(), FAN_MARK_FLUSH, 0, AT_FDCWD, NULL);
        watch_node(FUSE_ROOT_ID, root);
        unpin_node(FUSE_ROOT_ID);
    }
    /*
     * A killed worker may have lost events. Skipping a sequence number makes a replay impossible, so the next
     * connection invalidates everything.
     */
    state->invalidation_count += is_restart;
    oldest_invalidation = state->invalidation_count + 1;
    if (pthread_create(&thread, NULL, read_events, NULL) != 0) die(EXIT_REFUSED, "cannot create a thread");
}

bool resume_session(struct tls_link *connection, struct hello *hello) {
    pthread_mutex_lock(&invalidation_lock);
    bool can_replay = hello->invalidation_count <= state->invalidation_count &&
                      hello->invalidation_count + 1 >= oldest_invalidation;
    if (!can_replay) hello->invalidation_count = state->invalidation_count;
    bool sent = tls_link_send(connection, hello, sizeof *hello);
    if (sent) set_reply_link(connection);
    for (uint64_t number = hello->invalidation_count + 1; sent && number <= state->invalidation_count;
         number++)
        send_notification(&replay_buffer[number % MAX_INVALIDATIONS].head);
    pthread_mutex_unlock(&invalidation_lock);
    if (sent && !can_replay) invalidate_all();
    return sent;
}
