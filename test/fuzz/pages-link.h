/*
 * Feeds a fuzz input to one end of krg-pages, through the real framing code in migration/pages/link.c. A
 * target that includes this file must replace the functions that are wrapped here.
 */
#pragma once
#include "isolation.h"
#include "migration/pages/link.h"

#include <sys/eventfd.h>

static struct ring wire;
static struct link *fuzzed_link;

/* The literal pages of a chunk are larger than an input, so they are made up here. */
ssize_t __wrap_tls_read(SSL *session, void *buffer, size_t size) {
    if (fuzzed_link->stage == RECEIVE_TAIL) return memset(buffer, 1, size), (ssize_t)size;
    if (size > wire.length) size = wire.length;
    ring_copy(&wire, 0, buffer, size);
    ring_drop(&wire, size);
    return (ssize_t)size;
}

/* Reads the buffer, so that AddressSanitizer checks its bounds. */
ssize_t __wrap_tls_write(SSL *session, const void *buffer, size_t size) {
    static struct ring sent;
    ring_append(&sent, buffer, size);
    ring_drop(&sent, size);
    return (ssize_t)size;
}

int __wrap_tls_flush(SSL *session) {
    return 1;
}

static void open_fuzzed_link(struct link *link) {
    fuzzed_link = link;
    ring_drop(&wire, wire.length);
    link_open(link, NULL, eventfd(0, 0));
}

/*
 * Sends a message of the input: u8 type, u8 PID, u16 index, i16 address and i16 length (both in pages), and
 * the payload. With type 0, the rest of the message is sent without a header.
 */
static void send_to_link(struct reader *message) {
    struct message header = {.type = read_u8(message), .version = PROTOCOL_VERSION};
    if (header.type != 0) {
        header.image_pid = read_u8(message);
        header.index = read_u16(message);
        header.address = (uint64_t)(int16_t)read_u16(message) * KRG_PAGE_BYTES;
        header.length = (uint64_t)(int16_t)read_u16(message) * KRG_PAGE_BYTES;
        header.size = (uint32_t)bytes_left(message);
        ring_append(&wire, &header, sizeof header);
    }
    ring_append(&wire, message->pos, bytes_left(message));
}
