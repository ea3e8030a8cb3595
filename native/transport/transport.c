/* Settings, endpoint IDs and socket options, common to both sides of the transport between nodes. */
#include "transport/transport.h"

#include "lib/errors.h"
#include "lib/text-files.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/hmac.h>
#include <string.h>

void parse_transport_setting(struct transport_settings *settings, const char *key, const char *value) {
    if (strcmp(key, "host") == 0) settings->host = value;
    if (strcmp(key, "port") == 0) settings->port = value;
    if (strcmp(key, "endpoints") == 0) settings->endpoints = value;
    if (strcmp(key, "token") == 0) settings->has_token = parse_hex(value, settings->token, TLS_TOKEN_BYTES);
    if (strcmp(key, "ca") == 0) settings->credentials.ca = value;
    if (strcmp(key, "cert") == 0) settings->credentials.cert = value;
    if (strcmp(key, "key") == 0) settings->credentials.key = value;
    if (strcmp(key, "peer") == 0) settings->credentials.peer = value;
}

static SSL_CTX *create_context(const struct transport_settings *settings, bool is_server) {
    const struct credentials *files = &settings->credentials;
    if (!settings->has_token) fail("token=: expected %d hexadecimal digits", 2 * TLS_TOKEN_BYTES);
    else if (files->peer == NULL) return tls_token_context(settings->token, is_server);
    else if (files->ca != NULL && files->cert != NULL && files->key != NULL)
        return tls_context(files, is_server);
    else fail("peer= requires ca=, cert= and key=");
    return NULL;
}

SSL_CTX *prepare_transport(const struct transport_settings *settings, const char *service, bool is_server,
                           struct preamble *preamble) {
    unsigned char digest[EVP_MAX_MD_SIZE];
    SSL_CTX *context = create_context(settings, is_server);
    if (context == NULL) return NULL;
    /* The ID crosses the network unencrypted, and reveals nothing about the token. */
    if (HMAC(EVP_sha256(), settings->token, TLS_TOKEN_BYTES, (const unsigned char *)service, strlen(service),
             digest, NULL) == NULL)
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
