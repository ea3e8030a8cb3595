/*
 * Fuzzes the greeting and the length framing of the bytes that a home node sends to `krg-homefs remote`.
 * homefs-remote.c fuzzes the replies themselves. Each message of the input is one connection.
 *
 * Links: homefs
 * Replaces: receive_connection tls_session tls_handshake tls_read tls_write tls_flush
 * Replaces: tls_has_input SSL_free deliver_reply queue_invalidation report_fatal
 * Covers: sandbox/homefs/remote/home-link.c sandbox/homefs/common/tls-link.c
 */
#include "sandbox/homefs/remote/home-link.c"

#include "fake-tls.h"

static size_t unread_bytes;

/* A message must consist entirely of bytes that have arrived. */
static void check_message(const struct fuse_out_header *message) {
    REQUIRE(message->len >= sizeof *message && message->len == unread_bytes - peers[0].wire.length);
    unread_bytes -= message->len;
}

void __wrap_deliver_reply(const struct fuse_out_header *message) {
    REQUIRE(message->unique != 0);
    check_message(message);
}

void __wrap_queue_invalidation(const struct fuse_out_header *message) {
    REQUIRE(message->unique == 0);
    check_message(message);
}

void __wrap_report_fatal(const char *reason) {
    exit(1);
}

static void play(struct reader input) {
    struct fuse_out_header *reply = map_for_input(MAX_MESSAGE_BYTES);
    hello.session = 1;
    for (struct reader message; next_message(&input, &message);) {
        peers[0] = (struct peer){.handshake = TLS_DONE, .is_open = true, .ends_after_wire = true};
        ring_append(&peers[0].wire, message.pos, bytes_left(&message));
        current.fd = eventfd(1, 0);
        current.session = (SSL *)&peers[0];
        if (!exchange_hellos()) continue;
        unread_bytes = peers[0].wire.length;
        receive_replies(reply);
        tls_link_close(&current);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
