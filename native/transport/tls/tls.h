/* TLS 1.3 over non-blocking sockets, for the C programs that connect two nodes. Both sides know a token. */
#pragma once
#include <openssl/ssl.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

enum { TLS_TOKEN_BYTES = 32 };

/*
 * Creates a context that authenticates with a shared token of TLS_TOKEN_BYTES. The token is not copied and
 * must outlive the context. Never returns NULL.
 */
SSL_CTX *tls_token_context(const unsigned char *token, bool server);

/*
 * Creates a session on `fd`, which stays owned by the caller. Call tls_handshake() next. Never returns NULL.
 */
SSL *tls_session(SSL_CTX *context, int fd, bool server);

enum tls_result { TLS_DONE, TLS_AGAIN, TLS_BROKEN };

/*
 * Advances the handshake. On TLS_AGAIN, `*events` holds the poll(2) events to wait for. Returns TLS_BROKEN if
 * the handshake fails or the peer does not know the token.
 */
enum tls_result tls_handshake(SSL *session, short *events);

/*
 * Reads without blocking. Returns the number of bytes, 0 if no data is available now, or -1 if the connection
 * is closed or broken.
 */
ssize_t tls_read(SSL *session, void *buffer, size_t size);
/*
 * Writes without blocking, into a buffer that tls_flush() sends. Returns the number of bytes accepted, 0 if
 * none can be accepted now, or -1 if the connection is broken.
 */
ssize_t tls_write(SSL *session, const void *buffer, size_t size);

/*
 * Sends the buffered output. Returns 1 if all of it was sent, 0 if some remains because the socket is full,
 * or -1 if the connection is broken.
 */
int tls_flush(SSL *session);

/* Returns the reason for the last failure of a tls_ function in this thread. */
const char *tls_last_error(void);

/* Whether the session has buffered input, which poll(2) would not report. */
bool tls_has_input(const SSL *session);
