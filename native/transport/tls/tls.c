/*
 * TLS 1.3 over non-blocking sockets, for the C programs that connect two nodes. The two sides authenticate
 * with a token from their agents, used as a pre-shared key, so no C program ever holds the node's private
 * key.
 */
#include "transport/tls/tls.h"

#include "base/io/byte-queue.h"

#include <errno.h>
#include <limits.h>
#include <openssl/err.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

/* CPUs accelerate AES in hardware. */
static const char CIPHER[] = "TLS_AES_128_GCM_SHA256";
/* Large buffers let one recv(2) or send(2) carry many TLS records. */
enum { READ_AHEAD_BYTES = 1 << 18, WRITE_BUFFER_BYTES = 1 << 17 };

/* A handshake has at most six messages per direction. krg sends neither session tickets nor key updates. */
enum { MAX_HANDSHAKE_MESSAGES = 16 };

static __thread char reason[256];

const char *tls_last_error(void) {
    return reason;
}

static void record_error(const char *operation) {
    unsigned long code = ERR_get_error();
    const char *text = code != 0 ? ERR_reason_error_string(code) : NULL;
    snprintf(reason, sizeof reason, "%s: %s", operation,
             text != NULL ? text
             : errno != 0 ? strerror(errno)
                          : "connection closed");
}

/*
 * OpenSSL processes any number of key updates and session tickets inside one call, so a peer could keep the
 * caller from its other work forever. This callback cannot return an error, but OpenSSL reads no further
 * record from a session that is marked as shut down.
 */
static void limit_handshake_messages(int is_sent, int version, int type, const void *bytes, size_t size,
                                     SSL *session, void *context) {
    (void)version, (void)bytes, (void)size, (void)context;
    if (is_sent || type != SSL3_RT_HANDSHAKE) return;
    const uintptr_t count = (uintptr_t)SSL_get_app_data(session) + 1;
    if (SSL_set_app_data(session, (void *)count) != 1 || count > MAX_HANDSHAKE_MESSAGES)
        SSL_set_shutdown(session, SSL_RECEIVED_SHUTDOWN);
}

static SSL_CTX *make_context(bool server) {
    /* Ignore the machine's openssl.cnf. */
    OPENSSL_init_ssl(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
    SSL_CTX *context = SSL_CTX_new(server ? TLS_server_method() : TLS_client_method());
    if (context == NULL) kill_self();
    SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
    SSL_CTX_set_ciphersuites(context, CIPHER);
    SSL_CTX_set1_groups_list(context, "X25519:P-256"); /* the default list has very slow groups */
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    SSL_CTX_set_max_cert_list(context, 0); /* decoding a crafted certificate can take gigabytes */
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_msg_callback(context, limit_handshake_messages);
    return context;
}

/* Wraps the token as an external pre-shared key (RFC 8446). */
static SSL_SESSION *token_session(SSL *session) {
    static const unsigned char AES_128_GCM_SHA256[] = {0x13, 0x01};
    const unsigned char *token = SSL_CTX_get_app_data(SSL_get_SSL_CTX(session));
    SSL_SESSION *psk_session = SSL_SESSION_new();
    if (psk_session == NULL || SSL_SESSION_set1_master_key(psk_session, token, TLS_TOKEN_BYTES) != 1 ||
        SSL_SESSION_set_cipher(psk_session, SSL_CIPHER_find(session, AES_128_GCM_SHA256)) != 1 ||
        SSL_SESSION_set_protocol_version(psk_session, TLS1_3_VERSION) != 1)
        kill_self();
    return psk_session;
}

static const char PSK_IDENTITY[] = "krg";

static int offer_token(SSL *session, const EVP_MD *digest, const unsigned char **name, size_t *length,
                       SSL_SESSION **psk_session) {
    bool is_digest_supported = digest == NULL || EVP_MD_is_a(digest, "SHA256");
    *name = (const unsigned char *)PSK_IDENTITY;
    *length = strlen(PSK_IDENTITY);
    *psk_session = is_digest_supported ? token_session(session) : NULL;
    return 1;
}

static int find_token(SSL *session, const unsigned char *name, size_t length, SSL_SESSION **psk_session) {
    bool is_our_identity = length == strlen(PSK_IDENTITY) && memcmp(name, PSK_IDENTITY, length) == 0;
    *psk_session = is_our_identity ? token_session(session) : NULL;
    return 1;
}

SSL_CTX *tls_token_context(const unsigned char *token, bool server) {
    SSL_CTX *context = make_context(server);
    SSL_CTX_set_app_data(context, (void *)(uintptr_t)token);
    /*
     * The server requests no certificate. The client keeps verification on, with no trusted authority, so it
     * rejects a server that presents a certificate instead of knowing the token.
     */
    if (server) SSL_CTX_set_verify(context, SSL_VERIFY_NONE, NULL);
    if (server) SSL_CTX_set_psk_find_session_callback(context, find_token);
    else SSL_CTX_set_psk_use_session_callback(context, offer_token);
    return context;
}

static BIO *buffered_socket(int fd) {
    BIO *socket_bio = BIO_new_socket(fd, BIO_NOCLOSE), *buffer_bio = BIO_new(BIO_f_buffer());
    if (socket_bio == NULL || buffer_bio == NULL) kill_self();
    return BIO_push(buffer_bio, socket_bio);
}

/* OpenSSL's own read-ahead is slower, because it moves the rest of its buffer before each record. */
SSL *tls_session(SSL_CTX *context, int fd, bool server) {
    SSL *session = SSL_new(context);
    BIO *input = buffered_socket(fd), *output = buffered_socket(fd);
    if (session == NULL || BIO_set_read_buffer_size(input, READ_AHEAD_BYTES) != 1 ||
        BIO_set_write_buffer_size(output, WRITE_BUFFER_BYTES) != 1)
        kill_self();
    SSL_set_bio(session, input, output);
    if (server) SSL_set_accept_state(session);
    else SSL_set_connect_state(session);
    return session;
}

enum tls_result tls_handshake(SSL *session, short *events) {
    ERR_clear_error();
    errno = 0;
    int result = SSL_do_handshake(session);
    int flushed = tls_flush(session);
    if (result == 1 && flushed == 0) {
        *events = POLLOUT;
        return TLS_AGAIN;
    }
    /* OpenSSL reports a pre-shared key handshake as a reused session. Any other handshake is rejected. */
    if (result == 1) return SSL_session_reused(session) == 1 ? TLS_DONE : TLS_BROKEN;
    int error = SSL_get_error(session, result);
    *events = error == SSL_ERROR_WANT_WRITE ? POLLOUT : POLLIN;
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) return TLS_AGAIN;
    record_error("TLS handshake failed");
    return TLS_BROKEN;
}

static ssize_t io_result(SSL *session, int result) {
    if (result > 0) return result;
    int error = SSL_get_error(session, result);
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) return 0;
    record_error("connection lost");
    return -1;
}

ssize_t tls_read(SSL *session, void *buffer, size_t size) {
    ERR_clear_error();
    errno = 0;
    return io_result(session, SSL_read(session, buffer, size > INT_MAX ? INT_MAX : (int)size));
}

bool tls_has_input(const SSL *session) {
    return SSL_has_pending(session) == 1 || BIO_pending(SSL_get_rbio(session)) > 0;
}

ssize_t tls_write(SSL *session, const void *buffer, size_t size) {
    ERR_clear_error();
    errno = 0;
    return io_result(session, SSL_write(session, buffer, size > INT_MAX ? INT_MAX : (int)size));
}

int tls_flush(SSL *session) {
    errno = 0;
    if (BIO_wpending(SSL_get_wbio(session)) == 0 || BIO_flush(SSL_get_wbio(session)) == 1) return 1;
    if (BIO_should_retry(SSL_get_wbio(session))) return 0;
    record_error("connection lost");
    return -1;
}
