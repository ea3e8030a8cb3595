/* Reads the fanotify events of watches.c for the undo log and for cache invalidation. See event-queue.h. */
#include "sandbox/homefs/home/event-queue.h"

#include "base/system/errors.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/fanotify-groups.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/watches.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

/* Twice the kernel's default limit. As in the kernel, one FAN_Q_OVERFLOW replaces all further events. */
enum { MAX_EVENTS = 1 << 15 };

struct queued_event {
    struct queued_event *next;
    struct fanotify_event_metadata event; /* the information records follow */
};

/* The events that have left the kernel, but that consume_events() has not taken yet. */
static struct queued_event *first, **last = &first;
static size_t event_count;
static int queued_fd = -1; /* an eventfd that keeps fanotify_indicator() readable for these events */
/* Held from the read of an event until the undo log knows the event. Never held while sending. */
static pthread_mutex_t queue_lock = PTHREAD_MUTEX_INITIALIZER;

bool init_event_queue(void) {
    struct epoll_event readable = {.events = EPOLLIN};
    queued_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    return queued_fd >= 0 && epoll_ctl(fanotify_indicator(), EPOLL_CTL_ADD, queued_fd, &readable) == 0;
}

int event_queue_descriptor(void) {
    return queued_fd;
}

bool next_event_target(const struct fanotify_event_metadata *event, struct event_target *target) {
    const struct fanotify_event_info_fid *info;
    for (; sizeof *event + target->offset + sizeof *info < event->event_len;
         target->offset += info->hdr.len) {
        info = (const void *)((const char *)(event + 1) + target->offset);
        const struct file_handle *handle = (const void *)info->handle;
        bool has_name = info->hdr.info_type == FAN_EVENT_INFO_TYPE_DFID_NAME;
        target->name = has_name ? (const char *)handle->f_handle + handle->handle_bytes : NULL;
        if ((target->id = find_watch(handle, target->id)) != 0) return true;
    }
    return false;
}

static void log_event(const struct fanotify_event_metadata *event) {
    struct stat file;
    if ((event->mask & FAN_Q_OVERFLOW) != 0) log_foreign_change(NO_TREE, NULL);
    if ((event->mask & FAN_MODIFY) == 0 || latest_savepoint() == 0) return;
    for (struct event_target target = {0}; next_event_target(event, &target);) {
        int fd = pin_node(target.id);
        if (fd < 0) continue;
        if (fstatat(fd, target.name ?: "", &file, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW) == 0)
            log_foreign_change(NO_TREE, &file);
        unpin_node(target.id);
    }
}

static void append_event(const struct fanotify_event_metadata *event) {
    static const struct fanotify_event_metadata OVERFLOW = {.event_len = sizeof OVERFLOW,
                                                            .mask = FAN_Q_OVERFLOW};
    if (event_count > MAX_EVENTS) return;
    if (event_count++ == MAX_EVENTS) event = &OVERFLOW;
    struct queued_event *queued = malloc(offsetof(struct queued_event, event) + event->event_len);
    if (queued == NULL) die(EXIT_REFUSED, "out of memory");
    queued->next = NULL;
    memcpy((char *)queued + offsetof(struct queued_event, event), event, event->event_len);
    *last = queued;
    last = &queued->next;
}

/*
 * Returns the number of events. Events have variable length and may be misaligned in the buffer, so each
 * event is copied first.
 */
static int accept_events(const char *at, const char *end, pid_t self) {
    _Alignas(8) char copy[1024];
    struct fanotify_event_metadata *event = (void *)copy;
    int count = 0;
    for (; at < end; at += event->event_len, count++) {
        size_t left = (size_t)(end - at);
        memcpy(copy, at, left < sizeof copy ? left : sizeof copy);
        /* The undo log and the remote kernel already know about the changes that this server has made. */
        if (event->pid == self) continue;
        log_event(event);
        append_event(event);
    }
    return count;
}

/*
 * Reads the events that the kernel has now. Reading until the kernel's queue is empty would let a busy writer
 * postpone every barrier.
 */
static void read_groups_locked(void) {
    static char buffer[1 << 16];
    int groups[MAX_FANOTIFY_GROUPS];
    struct pollfd polled[MAX_FANOTIFY_GROUPS];
    const size_t count = list_fanotify_groups(groups, 0);
    for (size_t i = 0; i < count; i++) polled[i] = (struct pollfd){.fd = groups[i], .events = POLLIN};
    const bool is_polled = poll(polled, count, 0) >= 0; /* most groups are spare, and have no events */
    for (size_t i = 0; i < count; i++) {
        if (is_polled && polled[i].revents == 0) continue;
        int queued = 0; /* FIONREAD counts FAN_EVENT_METADATA_LEN for each event */
        ioctl(groups[i], FIONREAD, &queued);
        for (ssize_t length; queued > 0 && (length = read(groups[i], buffer, sizeof buffer)) > 0;)
            queued -= accept_events(buffer, buffer + length, getpid()) * (int)FAN_EVENT_METADATA_LEN;
    }
}

void log_queued_writes(void) {
    pthread_mutex_lock(&queue_lock);
    eventfd_write(queued_fd, 1);
    read_groups_locked();
    pthread_mutex_unlock(&queue_lock);
}

bool has_queued_events(void) {
    pthread_mutex_lock(&queue_lock);
    bool has_events = poll(&(struct pollfd){.fd = fanotify_indicator(), .events = POLLIN}, 1, 0) != 0;
    pthread_mutex_unlock(&queue_lock);
    return has_events;
}

void consume_events(void (*handle)(const struct fanotify_event_metadata *event)) {
    eventfd_t count;
    pthread_mutex_lock(&queue_lock);
    read_groups_locked();
    eventfd_read(queued_fd, &count);
    struct queued_event *at = first;
    first = NULL;
    last = &first;
    event_count = 0;
    pthread_mutex_unlock(&queue_lock);
    for (struct queued_event *next; at != NULL; at = next) {
        next = at->next;
        handle(&at->event);
        free(at);
    }
}
