/*
 * The data connection of a migration, between `krg-pages serve` on the source node and `krg-pages fetch` on
 * the target node. Sends and receives messages (messages.h) over TLS without blocking.
 */
#pragma once
#include "base/io/byte-queue.h"
#include "migration/pages/messages.h"
#include "transport/connections/transport.h"

#include <stdbool.h>
#include <sys/uio.h>

enum { MAX_PIECES = CHUNK_PAGES + 4 };

/* One bulk message, sent without copying. The buffers must stay unchanged until the outbox is empty. */
struct outbox {
    struct iovec pieces[MAX_PIECES];
    int count, next;
};

struct link {
    int fd; /* -1: not connected */
    SSL *session;
    const char *close_reason; /* why the last connection closed */
    struct ring control;      /* small messages, sent before the next bulk message */
    struct outbox outbox;
    int low_water;       /* current SO_RCVLOWAT */
    bool flushing;       /* the TLS write buffer still holds data */
    bool may_have_input; /* OpenSSL may have buffered messages, which poll(2) does not report */
    uint64_t sent_bytes;
    long long last_received_ms, last_sent_ms;
    /* State of the message that is being received. */
    struct message header;
    unsigned char *payload;
    void *into;
    size_t remaining;
    enum { RECEIVE_HEADER, RECEIVE_PAYLOAD, RECEIVE_TAIL } stage;
};

struct link_handlers {
    /* Handles a message and its payload. Returns false for an invalid message, which closes the link. */
    bool (*message)(void *context, const struct message *message, const unsigned char *payload);
    /*
     * For MESSAGE_CHUNK, supplies the buffer for the next page data that follows the payload. Returns false
     * when no more data follows, which ends the message.
     */
    bool (*tail)(void *context, void **into, size_t *size);
};

/* The service name from which the endpoint ID is derived (transport/connections/transport.h). */
#define PAGES_SERVICE "pages"

/* The process name of the root broker on both nodes. */
#define BROKER_NAME "krg-pages-root"

/* Allowlist rules (base/privileges/syscall-filter.h) for one socket option, and for the options of
 * tune_socket(). */
#define ALLOW_SET_OPTION(level, name) ALLOW_IF_BOTH(setsockopt, 1, level, 2, name)
#define ALLOW_TUNE_SOCKET                                                                                    \
    ALLOW_SET_OPTION(SOL_SOCKET, SO_KEEPALIVE), ALLOW_SET_OPTION(IPPROTO_TCP, TCP_NODELAY),                  \
        ALLOW_SET_OPTION(IPPROTO_TCP, TCP_USER_TIMEOUT), ALLOW_SET_OPTION(IPPROTO_TCP, TCP_KEEPIDLE),        \
        ALLOW_SET_OPTION(IPPROTO_TCP, TCP_KEEPINTVL)

/* Closes `*slot` unless it is negative, and stores `fd` there. */
void replace_descriptor(int *slot, int fd);

/* Sets a socket's buffer size with `forced_option`, or within the system's limit with `option`. */
void set_buffer_size(int fd, int forced_option, int option, int bytes);

/* Takes ownership of `fd` and of `session`, whose handshake is complete. */
void link_open(struct link *link, SSL *session, int fd);
/* Closes the connection and discards unsent messages. `reason` is stored without being copied. */
void link_close(struct link *link, const char *reason);

static inline bool is_linked(const struct link *link) {
    return link->fd >= 0;
}

/* Queues a copy of a small message. Does nothing if the link is not connected. */
void link_queue_control(struct link *link, const struct message *message, const void *payload);

static inline bool is_outbox_free(const struct link *link) {
    return link->outbox.next == link->outbox.count;
}

/*
 * Returns true if a message may be put into the outbox, which requires that no other message is partly sent.
 */
static inline bool can_fill_outbox(const struct link *link) {
    return is_linked(link) && is_outbox_free(link) && link->control.length == 0 && !link->flushing;
}

/*
 * Adds a buffer to the outbox without copying it. Queue all pieces of one message before calling link_send().
 */
static inline void link_queue_bulk(struct link *link, const void *bytes, size_t size) {
    if (size > 0) link->outbox.pieces[link->outbox.count++] = (struct iovec){(void *)(uintptr_t)bytes, size};
}

/* Sends as much as the socket accepts. Returns false if the link has broken and is closed. */
bool link_send(struct link *link);

/*
 * Receives at most up to the end of one message. Returns 1 if more data may be waiting, 0 if no data is
 * available, or -1 if the link has broken and is closed.
 */
int link_receive(struct link *link, const struct link_handlers *handlers, void *context);

/* Raises SO_RCVLOWAT in the middle of a long message, so that poll(2) does not wake up for every packet. */
void link_update_low_water(struct link *link);

/* Returns the poll(2) events to wait for. */
short link_events(const struct link *link);

/*
 * Sends a keepalive when one is due, and closes the link after 8 s without input. Returns false if the link
 * has broken.
 */
bool link_tick(struct link *link, long long now);
