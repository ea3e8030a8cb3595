/* The accepting side of the transport between nodes: a bounded number of TLS handshakes with deadlines. */
#include "transport/connections/acceptor.h"

#include "base/system/clock.h"
#include "base/system/errors.h"
#include "transport/connections/endpoint-socket.h"

#include <string.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

bool acceptor_open(struct acceptor *acceptor, const Transport *settings, const char *service) {
    struct preamble preamble;
    char name[ENDPOINT_NAME_BYTES];
    if (settings->endpoints == NULL) return fail("the endpoint directory is missing");
    acceptor->context = prepare_transport(settings, service, true, &preamble);
    if (acceptor->context == NULL) return false;
    format_endpoint_name(&preamble, name);
    acceptor->endpoint_socket = open_endpoint_socket(settings->endpoints, name);
    return acceptor->endpoint_socket >= 0;
}

static bool watch(const struct acceptor *acceptor, int operation, int fd, short events) {
    return epoll_ctl(acceptor->ready_fd, operation, fd, &(struct epoll_event){.events = (uint32_t)events}) ==
           0;
}

void acceptor_start(struct acceptor *acceptor) {
    acceptor->ready_fd = epoll_create1(EPOLL_CLOEXEC);
    acceptor->timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    if (!watch(acceptor, EPOLL_CTL_ADD, acceptor->endpoint_socket, EPOLLIN) ||
        !watch(acceptor, EPOLL_CTL_ADD, acceptor->timer, EPOLLIN))
        die(EXIT_REFUSED, "cannot wait for connections: %m");
}

void reject_connection(struct secure_socket *connection) {
    SSL_free(connection->session);
    close(connection->fd);
}

/* Frees the slot, and returns the connection that was in the slot. */
static struct secure_socket release(const struct acceptor *acceptor, struct handshake *handshake) {
    struct secure_socket connection = handshake->socket;
    watch(acceptor, EPOLL_CTL_DEL, connection.fd, 0);
    *handshake = (struct handshake){0};
    return connection;
}

static void drop(const struct acceptor *acceptor, struct handshake *handshake) {
    struct secure_socket connection = release(acceptor, handshake);
    reject_connection(&connection);
}

/* Returns a free slot, or else the oldest handshake, preferably of a client that is not authenticated. */
static struct handshake *choose_slot(struct acceptor *acceptor) {
    struct handshake *best = acceptor->handshakes;
    for (struct handshake *at = best; at < acceptor->handshakes + MAX_HANDSHAKES; at++) {
        if (at->socket.session == NULL) return at;
        if (at->is_authenticated == best->is_authenticated ? at->deadline_ms < best->deadline_ms
                                                           : best->is_authenticated)
            best = at;
    }
    return best;
}

/* Takes only one connection, so that a flood cannot evict a handshake before the handshake has advanced. */
static void admit_connection(struct acceptor *acceptor) {
    int fd = receive_connection(acceptor->endpoint_socket);
    if (fd < 0) return;
    struct handshake *slot = choose_slot(acceptor);
    if (slot->socket.session != NULL) drop(acceptor, slot);
    tune_socket(fd);
    slot->socket = (struct secure_socket){fd, tls_session(acceptor->context, fd, true)};
    slot->deadline_ms = now_ms() + HANDSHAKE_TIMEOUT_MS;
    watch(acceptor, EPOLL_CTL_ADD, fd, EPOLLIN);
}

static enum tls_result advance(const struct acceptor *acceptor, struct handshake *handshake, size_t size) {
    SSL *session = handshake->socket.session;
    if (!handshake->is_authenticated) {
        short events = EPOLLIN;
        enum tls_result state = tls_handshake(session, &events);
        watch(acceptor, EPOLL_CTL_MOD, handshake->socket.fd, events);
        if (state != TLS_DONE) return state;
        handshake->is_authenticated = true;
    }
    while (handshake->received_bytes < size) {
        ssize_t count = tls_read(session, handshake->greeting + handshake->received_bytes,
                                 size - handshake->received_bytes);
        if (count <= 0) return count < 0 ? TLS_BROKEN : TLS_AGAIN;
        handshake->received_bytes += (size_t)count;
    }
    return TLS_DONE;
}

/* A deadline of 0 disarms the timer. Setting the timer also clears an earlier expiration. */
static void set_timer(const struct acceptor *acceptor, long long deadline_ms) {
    const struct itimerspec time = {.it_value = {deadline_ms / 1000, deadline_ms % 1000 * 1000000}};
    timerfd_settime(acceptor->timer, TFD_TIMER_ABSTIME, &time, NULL);
}

bool acceptor_next(struct acceptor *acceptor, struct secure_socket *result, void *greeting,
                   size_t greeting_bytes) {
    long long earliest_ms = 0;
    admit_connection(acceptor);
    for (struct handshake *at = acceptor->handshakes; at < acceptor->handshakes + MAX_HANDSHAKES; at++) {
        if (at->socket.session == NULL) continue;
        enum tls_result state = advance(acceptor, at, greeting_bytes);
        if (state == TLS_DONE) {
            if (greeting_bytes > 0) memcpy(greeting, at->greeting, greeting_bytes);
            *result = release(acceptor, at);
            return true;
        }
        if (state == TLS_BROKEN || now_ms() >= at->deadline_ms) drop(acceptor, at);
        else if (earliest_ms == 0 || at->deadline_ms < earliest_ms) earliest_ms = at->deadline_ms;
    }
    set_timer(acceptor, earliest_ms);
    return false;
}
