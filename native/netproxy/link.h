/* The link between both ends: messages over TLS, without waiting. */
#pragma once
#include "lib/byte-queue.h"
#include "lib/frames.h"
#include "netproxy/protocol.h"
#include "tls/tls.h"

struct link {
    int fd; /* -1: there is none */
    SSL *session;
    bool is_established; /* hands */
    bool has_hello;      /* by the other end */
    bool has_unhandled;  /* messages may have come that nothing was done with */
    bool keeps_descriptor;
    short events; /* of poll(2), to wait for */
    struct ring output;
    unsigned char *input;
    size_t input_length;
};

/* Of a message: its type, its flow, and the rest. */
typedef void message_handler(enum message type, uint32_t flow, struct reader *reader);

/* Shakes hands over a connected, non-blocking socket. */
void link_open(struct link *link, SSL_CTX *context, int fd, bool server);

/* Forgets what was not sent. The descriptor of one that `keeps_descriptor` stays open. */
void link_close(struct link *link);

/* Goes on with the handshake; what breaks is closed. */
enum tls_result link_handshake(struct link *link);

/* Sends what was said, and receives if poll(2) has found it ready. False: it broke and is closed. */
bool link_transfer(struct link *link, bool is_ready, message_handler *handle);

/* Without a link it goes nowhere. */
void link_send(struct link *link, enum message type, uint32_t flow, const void *head, size_t head_size,
               const void *data, size_t size);

/* Whether more data shall be queued: queues stay short, so that what is due first goes first. */
bool link_has_capacity(const struct link *link);
