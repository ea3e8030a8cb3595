/*
 * Fuzzes the replies and notifications that a home node sends to the FUSE client on the remote node. Each
 * message of the input starts with a u8 from `enum event`.
 *
 * Links: homefs
 * Replaces: allocate_shared tls_link_send
 * Covers: sandbox/homefs/remote/attr-cache.c sandbox/homefs/remote/fuse-device.c
 * sandbox/homefs/remote/mapped-reads.c Covers: sandbox/homefs/remote/opened-contents.c
 */
#include "sandbox/homefs/remote/fuse-device.c"

#include "isolation.h"

enum event {
    EVENT_REQUEST,   /* from the kernel: u8 opcode, u8 node ID, argument; the Nth request has the ID 2 * N */
    EVENT_REPLY,     /* u8 request ID (0: a notification), i8 error or notification code, body */
    EVENT_RECONNECT, /* the pending requests are sent again */
    EVENT_WRITE,     /* the queued invalidations, markers and replies are processed */
};

void *__wrap_allocate_shared(size_t size, bool survives_reset) {
    return map_for_input(size);
}

bool __wrap_tls_link_send(struct tls_link *link, const void *bytes, size_t size) {
    return true;
}

/* The kernel is trusted, so the argument is long enough for every opcode, and its strings are terminated. */
static void play_request(struct reader *message) {
    static uint64_t unique;
    struct {
        struct fuse_in_header in;
        struct fuse_batch_forget_in batch;
        char rest[120];
    } request = {.in = {.len = sizeof request, .unique = unique += 2, .opcode = read_u8(message)}};
    request.in.nodeid = read_u8(message);
    read_field(message, (char *)&request + sizeof request.in, bytes_left(message) % sizeof request.rest);
    if (request.in.opcode == FUSE_BATCH_FORGET) request.batch.count %= 4;
    handle_request(&request.in);
}

static void play_reply(struct reader *message) {
    struct fuse_out_header head = {.unique = read_u8(message)};
    head.error = (int8_t)read_u8(message);
    head.len = (uint32_t)(sizeof head + bytes_left(message));
    struct fuse_out_header *reply = malloc(head.len);
    *reply = head;
    read_field(message, reply + 1, bytes_left(message));
    if (head.unique != 0) deliver_reply(reply);
    else queue_invalidation(reply);
    free(reply);
}

static void play(struct reader input) {
    static struct tls_link link;
    init_fuse_device(-1, -1);
    init_attr_cache();
    init_mapped_reads();
    recover_attr_cache(false);
    for (struct reader message; next_message(&input, &message);) {
        uint8_t event = read_u8(&message);
        if (event == EVENT_REQUEST) play_request(&message);
        if (event == EVENT_REPLY) play_reply(&message);
        if (event == EVENT_RECONNECT) set_request_link(&link);
        while (event == EVENT_WRITE && fresh.first != NULL) write_next_invalidation();
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
