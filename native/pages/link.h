/* The connection between the two sides: messages out, one after the other, and messages in, all without
 * waiting. */
#pragma once
#include "lib/byte-queue.h"
#include "pages/messages.h"
#include "tls/tls.h"

#include <stdbool.h>
#include <sys/uio.h>

enum { MAX_PIECES = CHUNK_PAGES + 4 };

/* Bytes that are sent from where they are; they stay there until none is left. */
struct outbox {
    struct iovec pieces[MAX_PIECES];
    int count, next;
};

struct link {
    int fd; /* -1: none */
    SSL *session;
    const char *close_reason; /* why the last one is gone */
    struct ring control;      /* messages that are copied, sent before the outbox's next one */
    struct outbox outbox;
    int low_water; /* bytes that poll(2) waits for */
    bool flushing; /* some of what was sent is not out yet */
    uint64_t sent_bytes;
    long long last_received_ms, last_sent_ms;
    /* What is being received. */
    struct message header;
    unsigned char *payload;
    void *into;
    size_t remaining;
    enum { RECEIVE_HEADER, RECEIVE_PAYLOAD, RECEIVE_TAIL } stage;
};

struct link_handlers {
    /* A message with its payload. False: it makes no sense, the link is to be dropped. */
    bool (*message)(void *context, const struct message *message, const unsigned char *payload);
    /* Where the next bytes behind the payload go; false when there are none (any more), which ends the
     * message. */
    bool (*tail)(void *context, void **into, size_t *size);
};

/* Takes over a session that has shaken hands. */
void link_open(struct link *link, SSL *session, int fd);
void link_close(struct link *link, const char *reason);

static inline bool is_linked(const struct link *link) {
    return link->fd >= 0;
}

/* Queues a small message. */
void link_queue_control(struct link *link, const struct message *message, const void *payload);

static inline bool is_outbox_free(const struct link *link) {
    return link->outbox.next == link->outbox.count;
}

/* Whether a message may be put into the outbox: it must not come into the middle of another. */
static inline bool can_fill_outbox(const struct link *link) {
    return is_linked(link) && is_outbox_free(link) && link->control.length == 0 && !link->flushing;
}

/* Puts bytes into the outbox; a message of several pieces is put there at once. */
static inline void link_queue_bulk(struct link *link, const void *bytes, size_t size) {
    if (size > 0) link->outbox.pieces[link->outbox.count++] = (struct iovec){(void *)(uintptr_t)bytes, size};
}

/* Sends what the socket takes. False: the link broke (and is closed). */
bool link_send(struct link *link);

/* Receives up to the end of one message. 1: there may be more, 0: not now, -1: the link broke (and is
 * closed). */
int link_receive(struct link *link, const struct link_handlers *handlers, void *context);

/* In the middle of something long: poll(2) shall not report every packet of it. */
void link_update_low_water(struct link *link);

/* The events to poll for. */
short link_events(const struct link *link);

/* Pings when it is time, and gives a silent link up. False: it broke. */
bool link_tick(struct link *link, long long now);
