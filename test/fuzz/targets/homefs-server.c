/*
 * Fuzzes the connections to the file server on the home node: concurrent handshakes, greetings, the replay of
 * invalidations, and the length framing of requests. homefs-home.c fuzzes the requests themselves. The
 * messages of the input are those of fake-tls.h, and each is preceded by a u8 number of new invalidations.
 *
 * Links: homefs
 * Replaces: receive_connection tls_session tls_handshake tls_read tls_write tls_flush
 * Replaces: tls_has_input SSL_free
 * Replaces: allocate_shared reset_worker report_status report_status_text record_change highest_node
 * Covers: sandbox/homefs/home/server.c sandbox/homefs/common/tls-link.c transport/connections/acceptor.c
 */
#include "sandbox/homefs/home/cache-invalidation.c"
#include "sandbox/homefs/home/server.c"

#include "fake-tls.h"

#include <setjmp.h>

static jmp_buf worker_reset;

void *__wrap_allocate_shared(size_t size, bool survives_reset) {
    return map_for_input(size);
}

void __wrap_reset_worker(void) {
    longjmp(worker_reset, 1);
}

/* The target has no agent and no files. */
void __wrap_report_status(enum frame_type type, const void *message) {
}

void __wrap_report_status_text(enum frame_type type, const char *text) {
}

void __wrap_record_change(uint32_t id) {
}

uint32_t __wrap_highest_node(void) {
    return 0;
}

static void receive_requests(char *frame) {
    struct request request;
    while (current.fd >= 0 && peer_of(current.session)->wire.length > 0) {
        peer_of(current.session)->ends_after_wire = true;
        if (receive_request(&request, frame))
            REQUIRE(request.size < MAX_MESSAGE_BYTES && request.argument[request.size] == '\0');
        else disconnect_locked("connection lost");
    }
}

static void accept_peers(void) {
    struct secure_socket accepted;
    struct hello hello;
    if (setjmp(worker_reset) != 0) return disconnect_locked("the worker was reset");
    while (acceptor_next(&acceptor, &accepted, &hello, sizeof hello)) {
        const struct hello received = hello;
        handle_hello(&accepted, &hello);
        if (current.session == accepted.session)
            REQUIRE(received.magic == HELLO_MAGIC && received.session != 0 &&
                    received.session == sessions->active);
    }
}

static void play(struct reader input) {
    char *frame = map_for_input(MAX_MESSAGE_BYTES + 1);
    sessions = map_for_input(sizeof *sessions);
    state = map_for_input(sizeof *state);
    init_invalidation_log();
    recover_invalidation_log(false);
    start_acceptor(&acceptor);
    for (struct reader message; next_message(&input, &message);) {
        for (int count = read_u8(&message) % 4; count > 0; count--) invalidate_entry(1, "name");
        play_peer_event(&message);
        accept_peers();
        receive_requests(frame);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
