/*
 * Cache invalidation, in the homefs file server on the home node. The remote node's kernel caches names,
 * attributes and data for an hour. This module consumes the events of event-queue.c and sends a FUSE
 * invalidation when any process other than this server changes a watched file. Invalidations are numbered,
 * and the latest are kept in `replay_buffer` to be sent again after a reconnection.
 */
#include "homefs/home/cache-invalidation.h"

#include "homefs/home/change-reports.h"
#include "homefs/home/event-queue.h"
#include "homefs/home/fanotify-groups.h"
#include "homefs/home/inodes.h"
#include "homefs/home/mount-points.h"
#include "homefs/home/recalls.h"
#include "homefs/home/replies.h"
#include "homefs/home/watches.h"
#include "lib/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/fanotify.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    /* Size of the replay buffer. This many invalidations may be in transit when a connection breaks. */
    MAX_INVALIDATIONS = 1 << 14,
    MAX_BACKLOG = 1 << 15, /* see has_backlog() */
    MAX_NEGATIVE_ENTRIES = 1 << 16,
    MAX_FORMER_FILES = 16, /* per name and event */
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
    _Atomic uint64_t invalidation_count;
    _Atomic uint64_t applied_count; /* the highest number that the remote end has confirmed */
    _Atomic bool has_remote_cache;  /* a remote end has connected */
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
/*
 * Held while a change is known but some of its invalidations have no number yet, and while sending a marker.
 * Lock order: `event_lock`, then `invalidation_lock`.
 */
static pthread_mutex_t event_lock = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;
static uint64_t marked_count; /* the number in the latest NOTIFY_MARKER */
static int unapplied_fd = -1, progress_fd = -1;
static bool is_unapplied; /* the state of `unapplied_fd` */

void set_invalidation_eventfds(int unapplied, int progress) {
    unapplied_fd = unapplied;
    progress_fd = progress;
}

bool init_invalidation(void) {
    state = allocate_shared(sizeof *state, false);
    return init_watches() && init_event_queue();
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

static void invalidate_inode(uint32_t id, bool data) {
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

/*
 * Uses FUSE_EXPIRE_ONLY, so that the remote kernel revalidates the name instead of dropping the dentry.
 * Mounts on that name and working directories therefore stay intact.
 */
static void invalidate_entry(uint32_t directory, const char *name) {
    send_entry_invalidation(directory, name, FUSE_EXPIRE_ONLY);
}

/*
 * Drops the dentry of a deleted file, which a revalidation in progress then cannot revive. The remote kernel
 * forgets the inode after its last use, and this server closes the descriptors that occupy disk space.
 */
static void drop_entry(uint32_t directory, const char *name) {
    send_entry_invalidation(directory, name, 0);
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
    pthread_mutex_lock(&event_lock);
    record_change(0);
    for (uint32_t id = 1; id <= highest_node(); id++) invalidate_file(id, true);
    for (const struct negative_entry *at = state->negative_entries;
         at < state->negative_entries + MAX_NEGATIVE_ENTRIES; at++)
        if (at->directory != 0) invalidate_entry(at->directory, at->name);
    pthread_mutex_unlock(&event_lock);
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
    strcpy(slot->name, name);
    pthread_mutex_unlock(&negative_entry_lock);
    if (evicted.directory != 0) invalidate_entry(evicted.directory, evicted.name);
    return true;
}

/* Drops the dentry of a file that has no link left, unless the remote kernel has a newer file there. */
static void drop_if_deleted(uint32_t id) {
    char name[NAME_MAX + 1];
    struct stat file;
    uint32_t latest;
    int fd = pin_node(id);
    bool is_deleted = fd < 0 ? fd == -ESTALE : fstat(fd, &file) == 0 && file.st_nlink == 0;
    uint32_t directory = is_deleted ? name_of_node(id, name) : 0;
    if (directory != 0 && find_named_nodes(directory, name, &latest, 1) == 1 && latest == id)
        drop_entry(directory, name);
    if (directory != 0 && fd >= 0) unlist_node(id);
    if (fd >= 0) unpin_node(id);
}

/*
 * Handles a file that has lost the name under which the remote kernel knows the file. Events on that name no
 * longer lead to the file, which a guest may still have open, so the file gets a watch of its own.
 */
static void invalidate_former_file(uint32_t id) {
    bool may_have_missed_writes = !is_watched(id);
    int fd = pin_node(id);
    if (fd >= 0) watch_node(id, fd);
    if (fd >= 0) unpin_node(id);
    record_change(id);
    invalidate_inode(id, may_have_missed_writes);
    drop_if_deleted(id);
}

/*
 * The files that invalidate_child() has handled, or 0. An event lists its directory first and then its file,
 * which must not be handled twice.
 */
struct handled_files {
    uint32_t invalidated; /* both the inode and the name under which the remote kernel knows the file */
    uint32_t reported;    /* for inotify */
};

static struct handled_files invalidate_child(uint32_t directory, const char *name, uint64_t event_mask,
                                             uint32_t pid) {
    struct stat file;
    uint32_t named[MAX_FORMER_FILES];
    record_change(directory);
    if (name[0] == '\0' || strcmp(name, ".") == 0) {
        invalidate_inode(directory, false);
        report_file_change(directory, event_mask);
        return (struct handled_files){.reported = directory};
    }
    int fd = pin_node(directory);
    size_t named_count = find_named_nodes(directory, name, named, MAX_FORMER_FILES);
    bool found = fd >= 0 && fstatat(fd, name, &file, AT_SYMLINK_NOFOLLOW) == 0;
    bool is_absent = fd >= 0 && !found && errno == ENOENT, changes_name = (event_mask & NAME_EVENTS) != 0;
    if (fd >= 0) unpin_node(directory);
    /* The name goes before the inode; see invalidate_file(). */
    if (is_absent && (event_mask & (FAN_DELETE | FAN_ONDIR)) == FAN_DELETE) drop_entry(directory, name);
    else invalidate_entry(directory, name);
    /* The cached listing. A socket's mode can decide whether the socket is listed; see is_session_socket().
     */
    if (changes_name || (found && S_ISSOCK(file.st_mode))) invalidate_inode(directory, true);
    uint32_t id = found ? find_node(&file) : 0;
    struct handled_files handled = {0};
    for (size_t i = 0; i < named_count && (found || is_absent); i++)
        if (named[i] == id) handled.invalidated = id;
        else if (changes_name || !has_watch(named[i])) invalidate_former_file(named[i]);
    if (id != 0) {
        if ((event_mask & FAN_CLOSE_WRITE) != 0) note_foreign_close(pid, id);
        record_change(id);
        /* A renamed file may have been written under its previous name. */
        invalidate_inode(id, (event_mask & (DATA_EVENTS | FAN_MOVED_TO)) != 0);
    }
    handled.reported = report_name_change(
        &(struct name_change){directory, name, event_mask, pid, found, id, named, named_count});
    return handled;
}

static void invalidate_watched_file(uint32_t id, uint64_t event_mask) {
    record_change(id);
    invalidate_file(id, (event_mask & DATA_EVENTS) != 0);
    if ((event_mask & FAN_ATTRIB) != 0) drop_if_deleted(id); /* the link count is an attribute */
}

static void handle_event(const struct fanotify_event_metadata *event) {
    struct handled_files handled = {0};
    if ((event->mask & FAN_Q_OVERFLOW) != 0) {
        invalidate_all();
        report_lost_changes();
    }
    if ((event->mask & FAN_OPEN) != 0) note_foreign_open((uint32_t)event->pid);
    if (event->mask == FAN_OPEN) return;
    for (struct event_target target = {0}; next_event_target(event, &target);)
        if (target.name != NULL) {
            handled = invalidate_child(target.id, target.name, event->mask, (uint32_t)event->pid);
        } else {
            if (target.id != handled.invalidated) invalidate_watched_file(target.id, event->mask);
            if (target.id != handled.reported) report_file_change(target.id, event->mask);
        }
}

/* The caller holds `event_lock`, or is the only thread. */
static void set_unapplied(bool value) {
    eventfd_t count;
    if (value && !is_unapplied) eventfd_write(unapplied_fd, 1);
    if (!value && is_unapplied) eventfd_read(unapplied_fd, &count);
    is_unapplied = value;
}

void invalidate_pages(uint32_t id) {
    pthread_mutex_lock(&event_lock);
    set_unapplied(true);
    invalidate_inode(id, true);
    pthread_mutex_unlock(&event_lock);
    eventfd_write(progress_fd, 1); /* the barrier thread asks for the confirmation */
}

/* Returns whether there were any events. The caller holds `event_lock`. */
static bool read_events_locked(void) {
    bool has_new_mounts = has_mount_table_changed();
    if (!has_queued_events() && !has_new_mounts) return false;
    set_unapplied(true);
    if (has_new_mounts) invalidate_changed_mounts();
    consume_events(handle_event);
    return true;
}

uint64_t read_changes(void) {
    pthread_mutex_lock(&event_lock);
    read_events_locked();
    uint64_t count = state->invalidation_count;
    pthread_mutex_unlock(&event_lock);
    return count;
}

void flush_changes(void) {
    pthread_mutex_lock(&event_lock);
    if (read_events_locked()) eventfd_write(progress_fd, 1);
    pthread_mutex_unlock(&event_lock);
}

/* The caller holds `event_lock`. A marker that is lost with a connection is sent again on the next one. */
static void send_marker_locked(void) {
    struct {
        struct fuse_out_header head;
        uint64_t count;
    } marker = {.head = {.len = sizeof marker, .error = NOTIFY_MARKER}};
    pthread_mutex_lock(&invalidation_lock);
    marker.count = marked_count = state->invalidation_count;
    send_notification(&marker.head);
    pthread_mutex_unlock(&invalidation_lock);
}

static bool is_applied(uint64_t number) {
    return !state->has_remote_cache || state->applied_count >= number;
}

bool check_applied(uint64_t number) {
    if (is_applied(number)) return true;
    pthread_mutex_lock(&event_lock);
    if (marked_count < number) send_marker_locked();
    pthread_mutex_unlock(&event_lock);
    return false;
}

bool has_backlog(void) {
    uint64_t applied = state->applied_count; /* first, because both counts grow */
    return state->invalidation_count - applied >= MAX_BACKLOG && has_reply_link();
}

void settle_invalidations(void) {
    pthread_mutex_lock(&event_lock);
    bool is_settled = is_applied(state->invalidation_count);
    set_unapplied(!is_settled);
    if (!is_settled && is_applied(marked_count)) send_marker_locked();
    pthread_mutex_unlock(&event_lock);
}

void record_applied(uint64_t number) {
    uint64_t known = state->applied_count;
    if (number > state->invalidation_count) return;
    while (known < number && !atomic_compare_exchange_weak(&state->applied_count, &known, number)) continue;
    eventfd_write(progress_fd, 1);
}

void start_invalidation(bool is_restart) {
    set_unapplied(true); /* a killed worker may have left the eventfd in either state */
    for (uint32_t id = 1; id <= highest_node(); id++) recover_watch(id);
    if (!has_watch(FUSE_ROOT_ID)) {
        int root = pin_node(FUSE_ROOT_ID);
        /* Remove any marks from before a reset_worker(), which cleared the table of watches. */
        remove_all_fanotify_marks();
        watch_node(FUSE_ROOT_ID, root);
        unpin_node(FUSE_ROOT_ID);
    }
    /*
     * A killed worker may have lost events. Skipping a sequence number makes a replay impossible, so the next
     * connection invalidates everything.
     */
    state->invalidation_count += is_restart;
    oldest_invalidation = state->invalidation_count + 1;
}

bool resume_session(struct tls_link *connection, struct hello *hello) {
    pthread_mutex_lock(&event_lock);
    state->has_remote_cache = true;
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
    if (sent && !can_replay) report_lost_changes();
    if (sent && !is_applied(state->invalidation_count)) send_marker_locked();
    pthread_mutex_unlock(&event_lock);
    return sent;
}
