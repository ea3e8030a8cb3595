/*
 * Fuzzes the first bytes of a connection to the cluster port, which unauthenticated peers control. Each
 * message of the input arrives separately on one connection.
 *
 * Covers: transport/dispatch/router.c
 * Replaces: connect
 */
#include "support.h"
#include "transport/dispatch/router.c"

#include <stdlib.h>

static int endpoint = -1;

/* Connects to a stand-in endpoint, after checking that the peer could not choose a path. */
int __wrap_connect(int fd, const struct sockaddr *address, socklen_t size) {
    const char *name = ((const struct sockaddr_un *)address)->sun_path;
    int ends[2];
    if (strcmp(name, AGENT_ENDPOINT) != 0 && name[strspn(name, "0123456789abcdef")] != '\0') abort();
    if (socketpair(AF_UNIX, SOCK_DGRAM, 0, ends) != 0) abort();
    dup2(ends[0], fd);
    close(ends[0]);
    endpoint = ends[1];
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct reader input = make_reader(data, size), message;
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) != 0) abort();
    pending[pending_count++] = (struct pending){.fd = ends[0], .outlet = -1};
    while (pending_count > 0 && next_message(&input, &message)) {
        write(ends[1], message.pos, bytes_left(&message));
        advance(0);
    }
    if (pending_count > 0) evict();
    close(ends[1]);
    close(endpoint);
    endpoint = -1;
    return 0;
}
