/*
 * Cache invalidation, in the homefs file server on the home node. The remote node's kernel caches names,
 * attributes and data for an hour. This module consumes the events of event-queue.c and sends a FUSE
 * invalidation when any process other than this server changes a watched file. The module also tracks
 * which invalidations (invalidations.h) the remote node has applied.
 */
#include "sandbox/homefs/home/cache-invalidation.h"

#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/home/change-reports.h"
#include "sandbox/homefs/home/event-queue.h"
#include "sandbox/homefs/home/fanotify-groups.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/invalidations.h"
#include "sandbox/homefs/home/mount-changes.h"
#include "sandbox/homefs/home/recalls.h"
#include "sandbox/homefs/home/replies.h"
#include "sandbox/homefs/home/watches.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/fanotify.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    MAX_BACKLOG = 1 << 15, /* see has_backlog() */
    MAX_FORMER_FILES = 16, /* per name and event */
};

static const uint64_t NAME_EVENTS = FAN_CREATE | FAN_DELETE | FAN_MOVED_FROM | FAN_MOVED_TO;
/*
 * A write through a mapping causes no event. FAN_CLOSE_WRITE follows when the writer has both closed and
 * unmapped the file.
 */
static const uint64_t DATA_EVENTS = FAN_MODIFY | FAN_CLOSE_WRITE;

static struct {
    _Atomic uint64_t applied_count; /* the highest number that the remote end has confirmed */
    _Atomic bool has_remote_cache;  /* a remote end has connected */
} *state;                           /* shared memory; outlives a killed worker process */
/*
 * Held while a change is known but some of its invalidations have no number yet, and while sending a marker.
 * Lock order: `event_lock`, then the lock of invalidations.c.
 */
static pthread_mutex_t event_lock = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;
static uint64_t marked_count; /* the number in the latest NOTIFY_MARKER, which is sent under `event_lock` */
static int unapplied_fd = -1, progress_fd = -1;
static bool is_unapplied; /* the state of `unapplied_fd` */

void set_invalidation_eventfds(int unapplied, int progress) {
    unapplied_fd = unapplied;
    progress_fd = progress;
}

bool init_invalidation(void) {
    state = allocate_shared(sizeof *state, false);
    init_invalidation_log();
    return init_watches() && init_event_queue();
}

void invalidate_all(void) {
    pthread_mutex_lock(&event_lock);
    invalidate_cached_files();
    pthread_mutex_unlock(&event_lock);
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
    uint64_t count = last_invalidation();
    pthread_mutex_unlock(&event_lock);
    return count;
}

void flush_changes(void) {
    pthread_mutex_lock(&event_lock);
    if (read_events_locked()) eventfd_write(progress_fd, 1);
    pthread_mutex_unlock(&event_lock);
}

static bool is_applied(uint64_t number) {
    return !state->has_remote_cache || state->applied_count >= number;
}

bool check_applied(uint64_t number) {
    if (is_applied(number)) return true;
    pthread_mutex_lock(&event_lock);
    if (marked_count < number) marked_count = send_marker();
    pthread_mutex_unlock(&event_lock);
    return false;
}

bool has_backlog(void) {
    uint64_t applied = state->applied_count; /* first, because both counts grow */
    return last_invalidation() - applied >= MAX_BACKLOG && has_reply_link();
}

void settle_invalidations(void) {
    pthread_mutex_lock(&event_lock);
    bool is_settled = is_applied(last_invalidation());
    set_unapplied(!is_settled);
    if (!is_settled && is_applied(marked_count)) marked_count = send_marker();
    pthread_mutex_unlock(&event_lock);
}

void record_applied(uint64_t number) {
    uint64_t known = state->applied_count;
    if (number > last_invalidation()) return;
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
    recover_invalidation_log(is_restart);
}

bool resume_session(struct tls_link *connection, struct hello *hello) {
    pthread_mutex_lock(&event_lock);
    state->has_remote_cache = true;
    bool can_replay;
    const bool sent = replay_invalidations(connection, hello, &can_replay);
    if (sent && !can_replay) invalidate_all();
    if (sent && !can_replay) report_lost_changes();
    if (sent && !is_applied(last_invalidation())) marked_count = send_marker();
    pthread_mutex_unlock(&event_lock);
    return sent;
}
