/*
 * The link between the home endpoint and the remote endpoint of krg-netproxy: non-blocking exchange of
 * messages (protocol.h) over one TLS connection.
 */
#pragma once
#include "base/agent/frames.h"
#include "base/io/byte-queue.h"
#include "sandbox/netproxy/common/protocol.h"
#include "transport/connections/transport.h"

struct link {
    int fd; /* -1: closed */
    SSL *session;
    bool is_established; /* the link is open */
    bool has_hello;      /* MESSAGE_HELLO has been received */
    bool has_unhandled;  /* input may be buffered, which poll(2) does not report */
    bool keeps_descriptor;
    short events; /* poll(2) events to wait for */
    struct ring output;
    /*
     * If set, new output is held until this function reduces `held_bytes`, the length of the output's end
     * that must not be sent yet. The first `barrier_bytes` of that end wait for a barrier
     * (home/file-barrier.h).
     */
    void (*release_output)(struct link *link);
    size_t held_bytes, barrier_bytes;
    unsigned char *input;
    size_t input_length;
};

/*
 * Handles one received message. `flow` is the ID of the proxied connection, or 0, and `reader` holds the
 * payload.
 */
typedef void message_handler(enum message type, uint32_t flow, struct reader *reader);

/* Takes over a connection, in place of the previous connection. */
void link_open(struct link *link, const struct secure_socket *connection);

/* Closes the link and discards unsent messages. The socket stays open if `keeps_descriptor` is set. */
void link_close(struct link *link);

/*
 * Sends queued messages, and receives messages if `is_ready` (poll reported the socket). Returns false if the
 * link has broken and is closed.
 */
bool link_transfer(struct link *link, bool is_ready, message_handler *handle);

/*
 * Queues a message whose payload is `head` followed by `data`. The message is dropped if the link is not
 * established.
 */
void link_send(struct link *link, enum message type, uint32_t flow, const void *head, size_t head_size,
               const void *data, size_t size);

/* Like link_send(), but the message is never held, and overtakes the messages that are held. */
void link_send_unheld(struct link *link, enum message type, uint32_t flow, const void *data, size_t size);

/*
 * Returns true if more bulk data should be queued. The queue is kept short so that new messages do not wait
 * behind a long backlog.
 */
bool link_has_capacity(const struct link *link);
