/*
 * The queue of fanotify events, in the homefs file server on the home node. Events have two consumers. The
 * undo log (content-log.h) learns of a write as soon as the event leaves the kernel. Cache invalidation takes
 * the events afterward, and may block on the connection to the remote node. No function of this module waits
 * for that connection, so a savepoint or a rollback proceeds during a partition.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/fanotify.h>

/* Call after init_fanotify_groups() and before supervise_worker(). Returns false with errno. */
bool init_event_queue(void);

int event_queue_descriptor(void);

/*
 * Informs the undo log of all writes that other processes have completed before this call. The events stay
 * queued for consume_events(), and fanotify_indicator() stays readable.
 */
void log_queued_writes(void);

bool has_queued_events(void);

/* Passes the events that are queued now to `handle`, oldest first. Omits this process's own changes. */
void consume_events(void (*handle)(const struct fanotify_event_metadata *event));

/* A watched inode that an event concerns. An event identifies both a file and its parent directory. */
struct event_target {
    uint32_t id;      /* the FUSE node ID */
    const char *name; /* the file's name if `id` is the directory, and otherwise NULL */
    uint32_t offset;  /* the position within the event's information records */
};

/* Advances `target`, which is zeroed for the first call. Returns false after the last target. */
bool next_event_target(const struct fanotify_event_metadata *event, struct event_target *target);
