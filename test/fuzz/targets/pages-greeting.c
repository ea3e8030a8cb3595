/*
 * Fuzzes the handshakes and greetings on the connections to `krg-pages fetch`. Only an authenticated peer
 * that has sent the token may become the link. The messages of the input are those of fake-tls.h.
 *
 * Links: pages
 * Replaces: receive_connection tls_session tls_handshake tls_read tls_write tls_flush
 * Replaces: SSL_free broker_widen_receive_window
 * Covers: transport/connections/acceptor.c
 */
#include "migration/pages/fetch.c"

#include "fake-tls.h"

static unsigned char token[TOKEN_BYTES] = "a token of exactly 32 characters";

void __wrap_broker_widen_receive_window(int socket) {
}

static void play(struct reader input) {
    static const Transport SETTINGS = {.token = {sizeof token, token}};
    static struct fetch fetch;
    static struct ring sent[MAX_PEERS];
    fetch.settings = &SETTINGS;
    fetch.agent.connection.fd = fetch.link.fd = -1;
    start_acceptor(&fetch.acceptor);
    for (struct reader message; next_message(&input, &message);) {
        struct peer *peer = play_peer_event(&message);
        if (peer->is_open) ring_append(&sent[peer - peers], message.pos, bytes_left(&message));
        else ring_drop(&sent[peer - peers], sent[peer - peers].length);
        accept_links(&fetch);
        if (!is_linked(&fetch.link)) continue;
        const struct ring *linked = &sent[peer_of(fetch.link.session) - peers];
        REQUIRE(linked->length >= sizeof(struct greeting));
        REQUIRE(memcmp(linked->data + sizeof(struct message), token, sizeof token) == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
