/*
 * The data connection of a migration, between `krg-pages serve` on the source node and `krg-pages fetch` on
 * the target node. Sends and receives messages (messages.h) over TLS without blocking. Small messages are
 * copied into a control queue, and bulk data is sent in place from the outbox, a list of the caller's
 * buffers.
 */
#include "migration/pages/link.h"

#include "base/system/clock.h"

#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { LOW_WATER_BYTES = 1 << 16 };
/* A peer can stretch one message over any number of padded TLS records, and each read returns one record. */
enum { MAX_READS_PER_CALL = 256 };
static const long long PING_INTERVAL_MS = 2000, IDLE_TIMEOUT_MS = 8000;

void replace_descriptor(int *slot, int fd) {
    if (*slot >= 0) close(*slot);
    *slot = fd;
}

void set_buffer_size(int fd, int forced_option, int option, int bytes) {
    if (setsockopt(fd, SOL_SOCKET, forced_option, &bytes, sizeof bytes) != 0)
        setsockopt(fd, SOL_SOCKET, option, &bytes, sizeof bytes);
}

void link_open(struct link *link, SSL *session, int fd) {
    link_close(link, "replaced by a new connection");
    link->session = session;
    link->fd = fd;
    link->last_received_ms = link->last_sent_ms = now_ms();
    link->payload = malloc(MAX_PAYLOAD_BYTES);
    if (link->payload == NULL) kill_self();
    link->low_water = 1;
    link->may_have_input = true; /* OpenSSL may have read beyond the handshake */
    link->stage = RECEIVE_HEADER;
    link->into = &link->header;
    link->remaining = sizeof link->header;
}

void link_close(struct link *link, const char *reason) {
    if (!is_linked(link)) return;
    SSL_free(link->session);
    close(link->fd);
    free(link->payload);
    free(link->control.data);
    uint64_t sent = link->sent_bytes;
    *link = (struct link){.fd = -1, .close_reason = reason, .sent_bytes = sent};
}

void link_queue_control(struct link *link, const struct message *message, const void *payload) {
    struct message copy = *message;
    if (!is_linked(link)) return;
    copy.version = PROTOCOL_VERSION;
    ring_append(&link->control, &copy, sizeof copy);
    ring_append(&link->control, payload, copy.size);
}

static ssize_t write_some(struct link *link, const void *bytes, size_t size) {
    ssize_t count = tls_write(link->session, bytes, size);
    if (count > 0) {
        link->sent_bytes += (uint64_t)count;
        link->last_sent_ms = now_ms();
    }
    return count;
}

/* Sends the control queue. Returns 1 when the queue is empty, 0 if the socket is full, or -1 on error. */
static int send_control(struct link *link) {
    while (link->control.length > 0) {
        size_t size;
        const void *bytes = ring_span(&link->control, 0, &size);
        ssize_t count = write_some(link, bytes, size);
        if (count <= 0) return (int)count;
        ring_drop(&link->control, (size_t)count);
    }
    return 1;
}

static int send_outbox(struct link *link) {
    struct outbox *outbox = &link->outbox;
    while (outbox->next < outbox->count) {
        struct iovec *piece = &outbox->pieces[outbox->next];
        ssize_t count = write_some(link, piece->iov_base, piece->iov_len);
        if (count <= 0) return (int)count;
        piece->iov_base = (char *)piece->iov_base + count;
        piece->iov_len -= (size_t)count;
        if (piece->iov_len == 0) outbox->next++;
    }
    outbox->next = outbox->count = 0;
    return 1;
}

bool link_send(struct link *link) {
    if (!is_linked(link)) return true;
    /*
     * Messages must not interleave. The outbox is filled only while the control queue is empty, so sending
     * the outbox first never interrupts a partly sent control message.
     */
    int result = is_outbox_free(link) ? 1 : send_outbox(link);
    if (result > 0) result = send_control(link);
    int flushed = result >= 0 ? tls_flush(link->session) : -1;
    link->flushing = flushed == 0;
    if (flushed < 0) result = -1;
    if (result >= 0) return true;
    link_close(link, tls_last_error());
    return false;
}

/*
 * Advances to the next receive stage, after the bytes of the current stage have arrived. Returns false if the
 * message is invalid.
 */
static bool advance_receive(struct link *link, const struct link_handlers *handlers, void *context,
                            bool *message_done) {
    size_t size = 0;
    if (link->stage == RECEIVE_HEADER && link->header.size > 0) {
        if (link->header.size > MAX_PAYLOAD_BYTES || link->header.version != PROTOCOL_VERSION) return false;
        link->stage = RECEIVE_PAYLOAD;
        link->into = link->payload;
        link->remaining = link->header.size;
        return true;
    }
    if (link->stage != RECEIVE_TAIL && !handlers->message(context, &link->header, link->payload))
        return false;
    if (!is_linked(link)) return true;
    link->stage = RECEIVE_TAIL;
    if (handlers->tail != NULL && link->header.type == MESSAGE_CHUNK &&
        handlers->tail(context, &link->into, &size)) {
        link->remaining = size;
        return true;
    }
    link->stage = RECEIVE_HEADER;
    link->into = &link->header;
    link->remaining = sizeof link->header;
    *message_done = true;
    return true;
}

int link_receive(struct link *link, const struct link_handlers *handlers, void *context) {
    bool message_done = false;
    for (int reads = 0; reads < MAX_READS_PER_CALL && is_linked(link) && !message_done; reads++) {
        ssize_t count = tls_read(link->session, link->into, link->remaining);
        link->may_have_input = count > 0;
        if (count == 0) return 0;
        if (count < 0) {
            link_close(link, tls_last_error());
            return -1;
        }
        link->last_received_ms = now_ms();
        link->into = (char *)link->into + count;
        link->remaining -= (size_t)count;
        if (link->remaining > 0 || advance_receive(link, handlers, context, &message_done)) continue;
        link_close(link, "invalid message from the peer");
        return -1;
    }
    return is_linked(link) ? 1 : -1;
}

/*
 * A raised SO_RCVLOWAT cannot stall the link, because the `remaining` bytes are certain to arrive, and TLS
 * framing only adds to them. The factor of 3 allows for bytes that OpenSSL has already buffered.
 */
void link_update_low_water(struct link *link) {
    int threshold =
        link->stage == RECEIVE_TAIL && link->remaining >= 3 * LOW_WATER_BYTES ? LOW_WATER_BYTES : 1;
    if (!is_linked(link) || threshold == link->low_water) return;
    link->low_water = threshold;
    setsockopt(link->fd, SOL_SOCKET, SO_RCVLOWAT, &threshold, sizeof threshold);
}

short link_events(const struct link *link) {
    bool has_output = link->control.length > 0 || !is_outbox_free(link) || link->flushing;
    return (short)(POLLIN | (has_output ? POLLOUT : 0));
}

bool link_tick(struct link *link, long long now) {
    if (!is_linked(link)) return true;
    if (now - link->last_received_ms > IDLE_TIMEOUT_MS) {
        link_close(link, "timed out waiting for the peer");
        return false;
    }
    if (now - link->last_sent_ms >= PING_INTERVAL_MS && link->control.length == 0) {
        link_queue_control(link, &(struct message){.type = MESSAGE_PING}, NULL);
        return link_send(link);
    }
    return true;
}
