/* TLS 1.3 over a non-blocking socket: both sides have certificates, and the peer's common name is checked, or
 * both know a token. */
#pragma once
#include <openssl/ssl.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

struct credentials {
    const char *ca, *cert, *key; /* files */
    const char *peer;            /* common name of the other side */
};

/* NULL, with failure() set, when a file is no good. */
SSL_CTX *tls_context(const struct credentials *credentials, bool server);

enum { TLS_TOKEN_BYTES = 32 };

/* For sides that both know the token, which is not copied; never NULL. */
SSL_CTX *tls_token_context(const unsigned char *token, bool server);

/* What both ends want of a TCP connection: no delay, and an end when the other side is silent. */
void tune_socket(int fd);

/* A session over `fd` that has not shaken hands yet; never NULL. */
SSL *tls_session(SSL_CTX *context, int fd, bool server);

enum tls_result { TLS_DONE, TLS_AGAIN, TLS_BROKEN };

/* Goes on with the handshake; TLS_BROKEN also when the peer is somebody else than `peer` (NULL: whoever knows
 * the token). `events` is what to poll for next. */
enum tls_result tls_handshake(SSL *session, const char *peer, short *events);

/* As read(2) and write(2) of a non-blocking descriptor: 0 when nothing can be done now, -1 when the
 * connection is broken. */
ssize_t tls_read(SSL *session, void *buffer, size_t size);
ssize_t tls_write(SSL *session, const void *buffer, size_t size);

/* What is written is gathered: sends what is left of it. 1: nothing is left, 0: not all can be sent now,
 * -1: the connection is broken. */
int tls_flush(SSL *session);

/* Why the last of these failed. */
const char *tls_last_error(void);
