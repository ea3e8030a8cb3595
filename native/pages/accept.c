/*
 * The TLS listener of `krg-pages fetch`, on the target node of a migration. A client must present the source
 * node's certificate and then the migration's token, within 5 s. All other clients are rejected.
 */
#include "pages/accept.h"

#include "lib/errors.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <openssl/crypto.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static const long long HANDSHAKE_TIMEOUT_MS = 5000;
/* The receive buffer matches the amount of data that `krg-pages serve` keeps in flight (4 MiB). */
static const int BUFFER_BYTES = 1 << 21; /* the kernel doubles the value */

static bool listen_on(struct acceptor *acceptor, const struct sockaddr *address, socklen_t size) {
    int yes = 1;
    struct sockaddr_in6 bound;
    socklen_t bound_size = sizeof bound;
    acceptor->listener = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (acceptor->listener < 0) return fail("cannot create a socket: %m");
    setsockopt(acceptor->listener, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    if (setsockopt(acceptor->listener, SOL_SOCKET, SO_RCVBUFFORCE, &BUFFER_BYTES, sizeof BUFFER_BYTES) != 0)
        setsockopt(acceptor->listener, SOL_SOCKET, SO_RCVBUF, &BUFFER_BYTES, sizeof BUFFER_BYTES);
    if (bind(acceptor->listener, address, size) != 0 || listen(acceptor->listener, MAX_PENDING_CLIENTS) != 0)
        return fail("cannot listen: %m");
    if (getsockname(acceptor->listener, (struct sockaddr *)&bound, &bound_size) != 0)
        return fail("cannot listen: %m");
    acceptor->port = ntohs(bound.sin6_port); /* same offset in sockaddr_in and sockaddr_in6 */
    return true;
}

bool acceptor_open(struct acceptor *acceptor, const struct endpoint *endpoint) {
    struct sockaddr_in ipv4 = {.sin_family = AF_INET, .sin_port = htons((uint16_t)endpoint->port)};
    struct sockaddr_in6 ipv6 = {.sin6_family = AF_INET6, .sin6_port = htons((uint16_t)endpoint->port)};
    if (!is_endpoint_complete(endpoint)) return false;
    acceptor->endpoint = *endpoint;
    acceptor->context = tls_context(&endpoint->credentials, true);
    if (acceptor->context == NULL) return false;
    if (endpoint->host == NULL || inet_pton(AF_INET, endpoint->host, &ipv4.sin_addr) == 1)
        return listen_on(acceptor, (struct sockaddr *)&ipv4, sizeof ipv4);
    if (inet_pton(AF_INET6, endpoint->host, &ipv6.sin6_addr) == 1)
        return listen_on(acceptor, (struct sockaddr *)&ipv6, sizeof ipv6);
    return fail("address=%.64s: expected a numeric IP address", endpoint->host);
}

/*
 * Returns a free slot, or else the slot of the oldest client that has not completed its TLS handshake.
 * Returns NULL if every slot holds a client with a valid certificate.
 */
static const struct pending_client *find_slot(const struct acceptor *acceptor) {
    const struct pending_client *found = NULL;
    for (const struct pending_client *client = acceptor->clients;
         client < acceptor->clients + MAX_PENDING_CLIENTS; client++) {
        if (client->fd < 0) return client;
        if (!client->handshake_done && (found == NULL || client->deadline_ms < found->deadline_ms))
            found = client;
    }
    return found;
}

void acceptor_watch(const struct acceptor *acceptor, struct pollfd *pollfds) {
    int listener = find_slot(acceptor) == NULL ? -1 : acceptor->listener;
    *pollfds++ = (struct pollfd){.fd = listener, .events = POLLIN};
    for (int i = 0; i < MAX_PENDING_CLIENTS; i++)
        *pollfds++ = (struct pollfd){.fd = acceptor->clients[i].fd, .events = acceptor->clients[i].events};
}

static void reject_client(struct pending_client *client) {
    SSL_free(client->session);
    close(client->fd);
    *client = (struct pending_client){.fd = -1};
}

static void accept_clients(struct acceptor *acceptor, long long now) {
    int yes = 1;
    const struct pending_client *slot;
    for (int i = 0; i < MAX_PENDING_CLIENTS && (slot = find_slot(acceptor)) != NULL; i++) {
        struct pending_client *client = &acceptor->clients[slot - acceptor->clients];
        int fd = accept4(acceptor->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0) return;
        if (client->fd >= 0) reject_client(client);
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
        *client = (struct pending_client){.fd = fd,
                                          .session = tls_session(acceptor->context, fd, true),
                                          .events = POLLIN,
                                          .deadline_ms = now + HANDSHAKE_TIMEOUT_MS};
    }
}

static bool has_valid_token(const struct pending_client *client, const unsigned char *token) {
    struct message message;
    memcpy(&message, client->hello, sizeof message);
    bool hello =
        message.type == MESSAGE_HELLO && message.version == PROTOCOL_VERSION && message.size == TOKEN_BYTES;
    return hello && CRYPTO_memcmp(client->hello + sizeof message, token, TOKEN_BYTES) == 0;
}

/*
 * Advances the client's TLS handshake and reads its HELLO message. Returns true when the whole message has
 * arrived. `peer` is the expected common name.
 */
static bool advance_handshake(struct pending_client *client, const char *peer) {
    if (!client->handshake_done) {
        enum tls_result result = tls_handshake(client->session, peer, &client->events);
        if (result == TLS_BROKEN) reject_client(client);
        if (result != TLS_DONE) return false;
        client->handshake_done = true;
        client->events = POLLIN;
    }
    while (client->hello_length < sizeof client->hello) {
        ssize_t count = tls_read(client->session, client->hello + client->hello_length,
                                 sizeof client->hello - client->hello_length);
        if (count < 0) reject_client(client);
        if (count <= 0) return false;
        client->hello_length += (size_t)count;
    }
    return true;
}

bool acceptor_work(struct acceptor *acceptor, const struct pollfd *pollfds, struct link *link,
                   long long now) {
    bool opened = false;
    if (acceptor->listener < 0) return false;
    if (pollfds[0].revents != 0) accept_clients(acceptor, now);
    for (int i = 0; i < MAX_PENDING_CLIENTS; i++) {
        struct pending_client *client = &acceptor->clients[i];
        if (client->fd < 0) continue;
        if (advance_handshake(client, acceptor->endpoint.credentials.peer) &&
            has_valid_token(client, acceptor->endpoint.token)) {
            link_open(link, client->session, client->fd);
            *client = (struct pending_client){.fd = -1};
            opened = true;
        } else if (client->fd >= 0 &&
                   (now > client->deadline_ms || client->hello_length == sizeof client->hello)) {
            reject_client(client);
        }
    }
    return opened;
}
