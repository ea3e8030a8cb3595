/*
 * Feeds a fuzz input to one endpoint of krg-netproxy, through the real framing code in
 * sandbox/netproxy/common/link.c. A target that includes this file must replace the functions that are
 * wrapped here.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"
#include "support.h"

#include <sys/epoll.h>

static struct ring wire;

ssize_t __wrap_tls_read(SSL *session, void *buffer, size_t size) {
    if (size > wire.length) size = wire.length;
    ring_copy(&wire, 0, buffer, size);
    ring_drop(&wire, size);
    return (ssize_t)size;
}

ssize_t __wrap_tls_write(SSL *session, const void *buffer, size_t size) {
    return (ssize_t)size;
}

int __wrap_tls_flush(SSL *session) {
    return 1;
}

bool __wrap_tls_has_input(const SSL *session) {
    return wire.length > 0;
}

/* A target has no agent. */
void __wrap_drain_agent_frames(void) {
}

void __wrap_report_status(enum frame_type type, const void *message) {
}

/*
 * Each message of the input is a u8 type, a u8 flow ID and the payload. With type 0, the payload is sent
 * without a header. After each message, runs one iteration of the endpoint's event loop. Ends all flows
 * afterwards.
 */
static void play_messages(struct reader input, int epoll, message_handler *handle) {
    struct epoll_event events[16];
    peer.keeps_descriptor = true;
    link_open(&peer, &(struct secure_socket){.fd = 0});
    for (struct reader message; peer.fd >= 0 && next_message(&input, &message);) {
        unsigned char header[MESSAGE_HEADER_BYTES];
        uint8_t type = read_u8(&message), flow = read_u8(&message);
        write_u32(write_u8(write_u32(header, 5 + (uint32_t)bytes_left(&message)), type), flow);
        if (type != 0) ring_append(&wire, header, sizeof header);
        ring_append(&wire, message.pos, bytes_left(&message));
        link_transfer(&peer, true, handle);
        for (int left = epoll_wait(epoll, events, 16, 0); left > 0; left--) {
            struct event_handler *handler = events[left - 1].data.ptr;
            handler->handle(handler, events[left - 1].events);
        }
        send_scheduled_flows();
    }
    ring_drop(&wire, wire.length);
    abort_all_flows();
    send_scheduled_flows();
}
