/*
 * The link between the home endpoint and the remote endpoint of krg-netproxy: non-blocking exchange of
 * length-prefixed messages (protocol.h) over one TLS connection.
 */
#include "sandbox/netproxy/common/link.h"

#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

enum { QUEUE_BYTES = 1 << 18, INPUT_BYTES = 1 << 20 };
/*
 * Stop reading while this much output is queued. Otherwise an endpoint that sends requests but never reads
 * could exhaust our memory: a 9-byte request can have a 90 KB reply.
 */
enum { BACKPRESSURE_BYTES = 1 << 23 };
/* Each read returns one TLS record of up to 16 KiB. The limit lets the event loop run during a flood. */
enum { MAX_READS_PER_TURN = 64 };

static bool is_backpressured(const struct link *link) {
    return link->output.length > BACKPRESSURE_BYTES;
}

void link_open(struct link *link, const struct secure_socket *connection) {
    link_close(link);
    link->fd = connection->fd;
    link->session = connection->session;
    link->is_established = true;
    link->events = POLLIN | POLLOUT;
    link->has_hello = false;
}

void link_close(struct link *link) {
    if (link->fd < 0) return;
    SSL_free(link->session);
    if (!link->keeps_descriptor) close(link->fd);
    link->session = NULL;
    link->fd = -1;
    link->is_established = false;
    link->input_length = link->held_bytes = link->barrier_bytes = 0;
    ring_drop(&link->output, link->output.length);
}

void link_send(struct link *link, enum message type, uint32_t flow, const void *head, size_t head_size,
               const void *data, size_t size) {
    unsigned char header[MESSAGE_HEADER_BYTES];
    if (!link->is_established) return;
    write_u32(write_u8(write_u32(header, (uint32_t)(5 + head_size + size)), (uint8_t)type), flow);
    ring_append(&link->output, header, sizeof header);
    if (head_size > 0) ring_append(&link->output, head, head_size);
    if (size > 0) ring_append(&link->output, data, size);
    if (link->release_output != NULL) link->held_bytes += sizeof header + head_size + size;
}

void link_send_unheld(struct link *link, enum message type, uint32_t flow, const void *data, size_t size) {
    size_t held_bytes = link->held_bytes;
    unsigned char *held = malloc(held_bytes + 1);
    if (held == NULL) kill_self();
    if (held_bytes > 0) ring_copy(&link->output, link->output.length - held_bytes, held, held_bytes);
    link->output.length -= held_bytes;
    link_send(link, type, flow, data, size, NULL, 0);
    if (held_bytes > 0) ring_append(&link->output, held, held_bytes);
    link->held_bytes = held_bytes;
    free(held);
}

bool link_has_capacity(const struct link *link) {
    return link->is_established && link->output.length < QUEUE_BYTES;
}

/* Passes each complete buffered message to `handle`. Returns false on a protocol violation. */
static bool dispatch_messages(struct link *link, message_handler *handle) {
    size_t at = 0;
    while (link->input_length - at >= MESSAGE_HEADER_BYTES && !is_backpressured(link)) {
        struct reader reader = make_reader(link->input + at, link->input_length - at);
        uint32_t length = read_u32(&reader);
        if (length < 5 || length > MAX_MESSAGE_BYTES) return false;
        if (bytes_left(&reader) < length) break;
        struct reader message = read_block(&reader, length);
        enum message type = read_u8(&message);
        uint32_t flow = read_u32(&message);
        /* each HELLO is reported to the agent, so allow only one */
        if (type == MESSAGE_HELLO && link->has_hello) return false;
        link->has_hello = link->has_hello || type == MESSAGE_HELLO;
        handle(type, flow, &message);
        if (link->fd < 0) return true; /* the handler closed the link */
        at += sizeof length + length;
    }
    link->input_length -= at;
    memmove(link->input, link->input + at, link->input_length);
    return true;
}

/*
 * Reads and dispatches messages until OpenSSL's buffer is empty, and sets `has_unhandled` if it stops
 * earlier. Data that reaches the socket in the meantime is left for the next poll. Returns false if the link
 * is broken.
 */
static bool receive(struct link *link, message_handler *handle) {
    for (int reads = 0;; reads++) {
        if (!dispatch_messages(link, handle)) return false;
        link->has_unhandled = is_backpressured(link) || reads == MAX_READS_PER_TURN;
        if (link->fd < 0 || link->has_unhandled) return true;
        if (reads > 0 && !tls_has_input(link->session)) return true;
        ssize_t count =
            tls_read(link->session, link->input + link->input_length, INPUT_BYTES - link->input_length);
        if (count <= 0) return count == 0;
        link->input_length += (size_t)count;
    }
}

static bool send_queue(struct link *link) {
    if (link->held_bytes > 0) link->release_output(link);
    while (link->output.length > link->held_bytes) {
        size_t size;
        const unsigned char *data = ring_span(&link->output, 0, &size);
        if (size > link->output.length - link->held_bytes) size = link->output.length - link->held_bytes;
        ssize_t count = tls_write(link->session, data, size);
        if (count < 0) return false;
        if (count == 0) break;
        ring_drop(&link->output, (size_t)count);
    }
    int flushed = tls_flush(link->session);
    link->events = (short)((is_backpressured(link) ? 0 : POLLIN) |
                           (flushed == 0 || link->output.length > link->held_bytes ? POLLOUT : 0));
    return flushed >= 0;
}

bool link_transfer(struct link *link, bool is_ready, message_handler *handle) {
    if (link->fd < 0) return false;
    if (link->input == NULL) link->input = malloc(INPUT_BYTES);
    if (link->input == NULL) kill_self();
    bool ok = !is_ready || receive(link, handle);
    if (ok && (link->fd < 0 || send_queue(link))) {
        /* wake up immediately to handle the backlog */
        if (link->has_unhandled && !is_backpressured(link)) link->events |= POLLOUT;
        return link->fd >= 0;
    }
    link_close(link);
    return false;
}
