/*
 * The part of krg-dispatch that reads from the network. Reads at most a preamble
 * (transport/connections/preamble.h) from each connection, and passes the socket itself to the endpoint. The
 * router never sends a byte to a peer, and never reads anything from an endpoint.
 */
#include "transport/dispatch/router.h"

#include "base/io/passed-descriptor.h"
#include "base/system/clock.h"
#include "transport/connections/address.h"
#include "transport/connections/preamble.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

/* Each pending connection takes up to two descriptors, and the limit may be as low as 1024. */
enum { MAX_PENDING = 256, ACCEPT_BATCH_SIZE = 16 };
/* Generous, because a real peer sends its first bytes immediately after connecting. */
static const int PENDING_TIMEOUT_MS = 5000;
static const int ACCEPT_ERROR_DELAY_MS = 20;

struct pending {
    int fd;
    int outlet; /* connected to the endpoint's socket; -1: the endpoint is not known yet */
    long long deadline_ms;
    struct in6_addr source;
    int source_count; /* the number of pending connections from `source` */
    struct preamble preamble;
    size_t received_bytes;
};

static struct pending pending[MAX_PENDING + 1]; /* oldest first */
static int pending_count;

static void count_source(const struct in6_addr *source) {
    int count = 0;
    for (int i = 0; i < pending_count; i++) count += IN6_ARE_ADDR_EQUAL(&pending[i].source, source);
    for (int i = 0; i < pending_count; i++)
        if (IN6_ARE_ADDR_EQUAL(&pending[i].source, source)) pending[i].source_count = count;
}

static void forget(int index) {
    const struct pending removed = pending[index];
    close(removed.fd);
    if (removed.outlet >= 0) close(removed.outlet);
    memmove(&pending[index], &pending[index + 1], (size_t)(--pending_count - index) * sizeof *pending);
    count_source(&removed.source);
}

/* Sends a TCP reset, from which other agents conclude that this machine is up but its agent is not. */
static void reject(int index) {
    static const struct linger RESET = {.l_onoff = 1};
    setsockopt(pending[index].fd, SOL_SOCKET, SO_LINGER, &RESET, sizeof RESET);
    forget(index);
}

/* Each connection gets its own outlet, so that an endpoint that does not read cannot delay other endpoints.
 */
static bool open_outlet(struct pending *connection, const struct sockaddr_un *endpoint) {
    connection->outlet = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
    return connect(connection->outlet, (const struct sockaddr *)endpoint, sizeof *endpoint) == 0;
}

/* Reads a readable socket, and opens the outlet once the endpoint is known. Returns false to reject. */
static bool find_endpoint(struct pending *connection) {
    struct sockaddr_un endpoint = {.sun_family = AF_UNIX, .sun_path = AGENT_ENDPOINT};
    struct preamble *preamble = &connection->preamble;
    unsigned char *next = (unsigned char *)preamble + connection->received_bytes;
    ssize_t count = recv(connection->fd, next, sizeof *preamble - connection->received_bytes, MSG_PEEK);
    /* With urgent data, a socket can stay readable although a peek fails with EAGAIN. */
    if (count <= 0) return false;
    if (preamble->magic[0] == TLS_HANDSHAKE_RECORD) return open_outlet(connection, &endpoint);
    if (recv(connection->fd, next, (size_t)count, 0) != count) return false;
    connection->received_bytes += (size_t)count;
    if (connection->received_bytes < sizeof *preamble) return true;
    format_endpoint_name(preamble, endpoint.sun_path);
    return memcmp(preamble->magic, PREAMBLE_MAGIC, sizeof preamble->magic) == 0 &&
           open_outlet(connection, &endpoint);
}

/* Waits for the peer's first bytes, and then for space in the endpoint's queue. */
static struct pollfd awaited_event(const struct pending *connection) {
    return connection->outlet < 0 ? (struct pollfd){.fd = connection->fd, .events = POLLIN}
                                  : (struct pollfd){.fd = connection->outlet, .events = POLLOUT};
}

/* Returns true if the connection is still pending. */
static bool advance(int index) {
    struct pending *connection = &pending[index];
    bool is_valid = connection->outlet >= 0 || find_endpoint(connection);
    struct pollfd awaited = awaited_event(connection);
    if (is_valid && (connection->outlet < 0 || poll(&awaited, 1, 0) != 1)) return true;
    if (is_valid && send_with_fd(connection->outlet, "", 1, connection->fd) == 0) forget(index);
    else reject(index);
    return false;
}

/* All of 127.0.0.0/8 counts as one source, because any local user can connect from those addresses. */
static struct in6_addr source_of(const union node_address *peer) {
    if (peer->any.sa_family == AF_INET6) return peer->ipv6.sin6_addr;
    struct in6_addr source = {0};
    memcpy(source.s6_addr, &peer->ipv4.sin_addr, sizeof peer->ipv4.sin_addr);
    return source.s6_addr[0] == IN_LOOPBACKNET ? in6addr_loopback : source;
}

/* Rejects the oldest connection of the source with the most, so that no machine can lock out the others. */
static void evict(void) {
    int evicted = 0;
    for (int i = 1; i < pending_count; i++)
        if (pending[i].source_count > pending[evicted].source_count) evicted = i;
    reject(evicted);
}

static bool accept_connection(int listener) {
    union node_address peer;
    socklen_t size = sizeof peer;
    int fd = accept4(listener, &peer.any, &size, SOCK_NONBLOCK);
    if (fd < 0 && errno != EAGAIN && errno != ECONNABORTED) poll(NULL, 0, ACCEPT_ERROR_DELAY_MS);
    if (fd < 0) return false;
    const struct in6_addr source = source_of(&peer);
    pending[pending_count++] = (struct pending){
        .fd = fd, .outlet = -1, .deadline_ms = now_ms() + PENDING_TIMEOUT_MS, .source = source};
    count_source(&source);
    if (pending_count > MAX_PENDING) evict();
    return true;
}

void route_connections(int listener) {
    static struct pollfd events[1 + MAX_PENDING];
    for (;;) {
        int count = pending_count;
        long long left_ms = pending[0].deadline_ms - now_ms();
        events[0] = (struct pollfd){.fd = listener, .events = POLLIN};
        for (int i = 0; i < count; i++) events[1 + i] = awaited_event(&pending[i]);
        poll(events, (nfds_t)count + 1, count == 0 ? -1 : left_ms > 0 ? (int)left_ms : 0);
        /* Oldest first, so that newer connections cannot keep taking the space in an endpoint's queue. */
        for (int i = 0, index = 0; i < count; i++) index += events[1 + i].revents == 0 || advance(index);
        while (pending_count > 0 && now_ms() >= pending[0].deadline_ms) reject(0);
        for (int left = ACCEPT_BATCH_SIZE; events[0].revents != 0 && left > 0; left--)
            if (!accept_connection(listener)) break;
    }
}
