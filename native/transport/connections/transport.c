/* TLS contexts, endpoint IDs and socket options, common to both sides of the transport between nodes. */
#include "transport/connections/transport.h"

#include "base/system/errors.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/hmac.h>
#include <string.h>

static SSL_CTX *create_context(const Transport *settings, bool is_server) {
    if (settings->token.len != TLS_TOKEN_BYTES) {
        fail("the token must have %d bytes", TLS_TOKEN_BYTES);
        return NULL;
    }
    return tls_token_context(settings->token.data, is_server);
}

SSL_CTX *prepare_transport(const Transport *settings, const char *service, bool is_server,
                           struct preamble *preamble) {
    unsigned char digest[EVP_MAX_MD_SIZE];
    SSL_CTX *context = create_context(settings, is_server);
    if (context == NULL) return NULL;
    /* The ID crosses the network unencrypted, and reveals nothing about the token. */
    if (HMAC(EVP_sha256(), settings->token.data, TLS_TOKEN_BYTES, (const unsigned char *)service,
             strlen(service), digest, NULL) == NULL)
        die(EXIT_REFUSED, "out of memory");
    memcpy(preamble->magic, PREAMBLE_MAGIC, sizeof preamble->magic);
    memcpy(preamble->id, digest, sizeof preamble->id);
    return context;
}

void tune_socket(int fd) {
    static const int ENABLED = 1, USER_TIMEOUT_MS = 8000, IDLE_S = 2, INTERVAL_S = 2;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &ENABLED, sizeof ENABLED);
    setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &USER_TIMEOUT_MS, sizeof USER_TIMEOUT_MS);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &ENABLED, sizeof ENABLED);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &IDLE_S, sizeof IDLE_S);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &INTERVAL_S, sizeof INTERVAL_S);
}
