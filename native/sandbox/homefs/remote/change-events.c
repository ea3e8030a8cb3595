/* Decides which of the home's changes are replayed, and how. See change-events.h. */
#include "sandbox/homefs/remote/change-events.h"

#include "base/system/clock.h"
#include "sandbox/homefs/remote/dry-runs.h"
#include "sandbox/homefs/remote/watch-scanner.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>

enum { MAX_QUEUED = 16384, RENAME_WAIT_MS = 20 };
/* Under sustained changes, scans get one part in SCAN_SHARE of a CPU, but delay no event for long. */
static const long long SCAN_SHARE = 50, SCAN_BURST_US = 10000000, MAX_SCAN_DELAY_US = 500000;
/* The other end of a rename into or out of a directory that the home does not report. */
static const struct place NOWHERE = {{FUSE_ROOT_ID, 0}, "-"};

struct queued_change {
    struct queued_change *next;
    struct change change;
};

static struct queue {
    struct queued_change *first, *last;
    size_t count;
    bool has_lost;
} queue;
static pthread_mutex_t queue_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t queued = PTHREAD_COND_INITIALIZER;
static struct watch_list list;

static bool is_valid(const struct change *change) {
    const char *name = change->name;
    if (name[NAME_MAX] != '\0' || change->directory.id >= MAX_NODES || change->file.id >= MAX_NODES)
        return false;
    return change->directory.id == 0 || (name[0] != '\0' && strchr(name, '/') == NULL &&
                                         strcmp(name, ".") != 0 && strcmp(name, "..") != 0);
}

void queue_change(const struct fuse_out_header *message) {
    struct change change = {0};
    size_t size = message->len - sizeof *message;
    memcpy(&change, message + 1, size < sizeof change ? size : sizeof change);
    if (!is_valid(&change)) return;
    pthread_mutex_lock(&queue_lock);
    bool is_kept = queue.count < MAX_QUEUED && change.mask != IN_Q_OVERFLOW;
    struct queued_change *entry = is_kept ? malloc(sizeof *entry) : NULL;
    queue.has_lost |= entry == NULL;
    if (entry != NULL) {
        *entry = (struct queued_change){NULL, change};
        *(queue.first == NULL ? &queue.first : &queue.last->next) = entry;
        queue.last = entry;
        queue.count++;
    }
    pthread_cond_signal(&queued);
    pthread_mutex_unlock(&queue_lock);
}

/* ---- watches ---- */

static const struct watch *first_watch(uint32_t id) {
    size_t low = 0, high = list.count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (list.watches[middle].file.id < id) low = middle + 1;
        else high = middle;
    }
    return list.watches + low;
}

#define FOR_EACH_WATCH(at, node)                                                                             \
    for (const struct watch *at = first_watch((node).id);                                                    \
         at < list.watches + list.count && at->file.id == (node).id; at++)

/* Returns the events that any guest watches on a file. */
static uint32_t watched_events(struct node_handle node, uint32_t device) {
    uint32_t mask = 0;
    FOR_EACH_WATCH(at, node) {
        if (at->file.generation == node.generation && at->device == device) mask |= at->mask;
    }
    return mask;
}

/* Returns the lowest device above `after` with a watch on any of the files, or 0. */
static uint32_t next_device(const struct node_handle *nodes, size_t count, uint32_t after) {
    uint32_t device = 0;
    for (size_t i = 0; i < count; i++) {
        FOR_EACH_WATCH(at, nodes[i]) {
            if (at->device > after && (device == 0 || at->device < device)) device = at->device;
        }
    }
    return device;
}

/* ---- replay ---- */

static struct place place_of(const struct change *change) {
    struct place place = {.node = change->directory};
    memcpy(place.name, change->name, sizeof place.name);
    return place;
}

static struct replay_step step_for(const struct change *change, uint32_t event, uint32_t device) {
    return (struct replay_step){.event = event,
                                .is_directory = (change->mask & IN_ISDIR) != 0,
                                .device = device,
                                .place = place_of(change)};
}

static uint32_t phantom_for(const struct change *change) {
    return (change->mask & IN_ISDIR) != 0 ? PRETEND_DIRECTORY : PRETEND_FILE;
}

static void replay_on_file(struct node_handle file, uint32_t event, uint32_t device) {
    dry_run(&(struct replay_step){.event = event, .device = device, .place.node = file}, PRETEND_NOTHING,
            PRETEND_NOTHING);
}

/* A call on the real name notifies the watchers of both the directory and the file. */
static void replay_content(const struct change *change, uint32_t event, uint32_t device) {
    struct replay_step step = step_for(change, event, device);
    bool has_reached_file = false;
    if ((watched_events(change->directory, device) & event) != 0) {
        has_reached_file = !change->is_former && dry_run(&step, PRETEND_NOTHING, PRETEND_NOTHING) == 0;
        if (!has_reached_file) dry_run(&step, phantom_for(change), PRETEND_NOTHING);
    }
    if (!has_reached_file && (watched_events(change->file, device) & event) != 0)
        replay_on_file(change->file, event, device);
}

static void replay_change(const struct change *change, uint32_t device) {
    static const uint32_t CONTENT_ORDER[] = {IN_MODIFY, IN_ATTRIB, IN_CLOSE_WRITE};
    uint32_t event = change->mask & ~(uint32_t)IN_ISDIR;
    struct replay_step step = step_for(change, event, device);
    if ((event == IN_CREATE || event == IN_DELETE) &&
        (watched_events(change->directory, device) & event) != 0)
        dry_run(&step, event == IN_CREATE ? PRETEND_ABSENT : phantom_for(change), PRETEND_NOTHING);
    /* A deletion ends every watch with IN_IGNORED. */
    if (event == IN_DELETE_SELF && watched_events(change->file, device) != 0) {
        step.other = step.place;
        step.place = (struct place){.node = change->file};
        dry_run(&step, PRETEND_NOTHING, PRETEND_NOTHING);
    }
    for (size_t i = 0; i < sizeof CONTENT_ORDER / sizeof *CONTENT_ORDER; i++)
        if ((event & CONTENT_ORDER[i]) != 0) replay_content(change, CONTENT_ORDER[i], device);
}

/* Replays a rename, of which `from` or `to` may be NULL. The new name identifies the file more reliably. */
static void replay_rename(const struct change *from, const struct change *to, uint32_t device) {
    const struct change *known = to != NULL && (to->file.id != 0 || from == NULL) ? to : from;
    bool is_file_watched = (watched_events(known->file, device) & IN_MOVE_SELF) != 0;
    bool has_from = from != NULL && (watched_events(from->directory, device) & IN_MOVED_FROM) != 0;
    bool has_to = to != NULL && (watched_events(to->directory, device) & IN_MOVED_TO) != 0;
    if (!is_file_watched && !has_from && !has_to) return;
    struct replay_step step = step_for(known, IN_MOVE, device);
    step.place = has_from ? place_of(from) : NOWHERE;
    /* A real directory must end up under its real name, because it can be a working directory. */
    step.other = has_to || (to != NULL && is_file_watched) ? place_of(to) : NOWHERE;
    if (step.other.node.id == FUSE_ROOT_ID) step.other.name[0] = '+';
    dry_run(&step, is_file_watched ? known->file.id : phantom_for(known), PRETEND_ABSENT);
}

static bool are_halves(const struct change *from, const struct change *to) {
    return (from->mask & IN_MOVED_FROM) != 0 && to->mask == (from->mask ^ IN_MOVE) &&
           from->cookie == to->cookie &&
           (from->directory.id != to->directory.id || strcmp(from->name, to->name) != 0);
}

/* Replays a change, or both halves of a rename, on each device that has a matching watch. */
static void replay_everywhere(const struct change *first, const struct change *second) {
    const struct node_handle nodes[] = {first->directory, first->file, second->directory, second->file};
    for (uint32_t device = 0; (device = next_device(nodes, sizeof nodes / sizeof *nodes, device)) != 0;)
        if ((first->mask & IN_MOVE) == 0) replay_change(first, device);
        else
            replay_rename((first->mask & IN_MOVED_FROM) != 0 ? first : NULL,
                          (second->mask & IN_MOVED_FROM) == 0 ? second : NULL, device);
}

/* No system call causes IN_Q_OVERFLOW, so every watched file counts as modified instead. */
static void replay_lost_changes(void) {
    for (const struct watch *at = list.watches; at < list.watches + list.count; at++)
        if ((at->mask & (IN_MODIFY | IN_ATTRIB)) != 0)
            replay_on_file(at->file, (at->mask & IN_MODIFY) != 0 ? IN_MODIFY : IN_ATTRIB, at->device);
}

static void replay_queue(struct queue taken) {
    for (const struct queued_change *at = taken.first; at != NULL; at = at->next) {
        const struct change *first = &at->change;
        if (at->next != NULL && are_halves(first, &at->next->change)) at = at->next;
        replay_everywhere(first, &at->change);
    }
    if (taken.has_lost) replay_lost_changes();
    for (struct queued_change *next; taken.first != NULL; taken.first = next) {
        next = taken.first->next;
        free(taken.first);
    }
}

static struct queue take_queue(void) {
    pthread_mutex_lock(&queue_lock);
    while (queue.first == NULL && !queue.has_lost) pthread_cond_wait(&queued, &queue_lock);
    if (queue.first != NULL && (queue.last->change.mask & IN_MOVED_FROM) != 0) {
        pthread_mutex_unlock(&queue_lock);
        poll(NULL, 0, RENAME_WAIT_MS);
        pthread_mutex_lock(&queue_lock);
    }
    struct queue taken = queue;
    queue = (struct queue){0};
    pthread_mutex_unlock(&queue_lock);
    return taken;
}

/* The scan follows the changes, and thus finds every watch that existed when a change was made. */
void *replay_changes(void *unused) {
    for (long long next_scan_us = 0;;) {
        struct queue taken = take_queue();
        list = scan_watches();
        replay_queue(taken);
        long long now = now_us();
        if (next_scan_us < now - SCAN_BURST_US) next_scan_us = now - SCAN_BURST_US;
        next_scan_us += SCAN_SHARE * list.cpu_us;
        if (next_scan_us > now + MAX_SCAN_DELAY_US) next_scan_us = now + MAX_SCAN_DELAY_US;
        if (next_scan_us > now) poll(NULL, 0, (int)((next_scan_us - now) / 1000));
    }
    return unused;
}
