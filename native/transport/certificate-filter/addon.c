/*
 * krg-certificate-filter.node is a Node.js addon that rejects expensive certificates in the agent's TLS
 * handshakes.
 *
 * OpenSSL decodes the key of every certificate that a peer sends, before it verifies anything. A key with
 * explicit curve parameters can take a large fraction of a second to decode, and one handshake can carry
 * hundreds of such keys. Node.js has no option that limits the certificates, and no callback that runs before
 * the decoding. This addon therefore registers an OpenSSL callback, which only searches and overwrites the
 * message and parses nothing. See docs/design/transport.md.
 *
 * After the handshake, OpenSSL processes any number of key updates and session tickets without a call to
 * JavaScript, and so outside every budget. The same callback rejects those floods.
 *
 * The addon links no OpenSSL library. It uses the one that Node.js has loaded.
 */
#include "base/agent/node-api.h"

#include <openssl/ssl.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

/* A node sends its own certificate and that of the CA. Both have P-256 keys and names of limited length. */
#define MAX_MEMBER_CHAIN_BYTES 2048
/* OpenSSL compares the lists of a ClientHello in quadratic time. A post-quantum key share has 1216 bytes. */
#define MAX_MEMBER_MESSAGE_BYTES 4096
/* A peer could otherwise send each byte of a long message as a record of its own. */
#define MAX_HANDSHAKE_RECORDS 256
/* OpenSSL sends two tickets per connection. */
#define MAX_SESSION_TICKETS 16
/* From RFC 8879 and OpenSSL 3.2. The headers of OpenSSL 3.0 define neither value. */
#define COMPRESSED_CERTIFICATE 25
#define NO_RX_CERTIFICATE_COMPRESSION (UINT64_C(1) << 34)

/*
 * The object identifier 1.2.840.10045.1 (id-fieldType, RFC 3279, section 2.3.5), which is the prefix of every
 * field type. Only explicit curve parameters name a field type. Even BER has one encoding for an identifier.
 */
static const unsigned char FIELD_TYPE[] = {0x2a, 0x86, 0x48, 0xce, 0x3d, 0x01};

static int ticket_count_index, record_count_index;

/* Increments the connection's counter in the data slot `index`, and returns the new value. */
static uintptr_t increment(SSL *connection, int index) {
    uintptr_t count = (uintptr_t)SSL_get_ex_data(connection, index) + 1;
    return SSL_set_ex_data(connection, index, (void *)count) == 1 ? count : UINTPTR_MAX;
}

/*
 * The agent presents a certificate only to other nodes. A web server, such as the server of an eviction
 * notice, may have longer messages and other keys.
 */
static bool is_between_nodes(const SSL *connection) {
    return SSL_get_certificate(connection) != NULL;
}

static bool is_expensive(SSL *connection, const unsigned char *message, size_t length) {
    const bool is_member = is_between_nodes(connection);
    if (is_member && length > MAX_MEMBER_MESSAGE_BYTES) return true;
    if (message[0] == SSL3_MT_KEY_UPDATE) return true; /* Node.js never sends one */
    if (message[0] == SSL3_MT_NEWSESSION_TICKET)
        return increment(connection, ticket_count_index) > MAX_SESSION_TICKETS;
    if (message[0] == COMPRESSED_CERTIFICATE) return true;
    if (message[0] != SSL3_MT_CERTIFICATE) return false;
    if (is_member && length > MAX_MEMBER_CHAIN_BYTES) return true;
    return memmem(message, length, FIELD_TYPE, sizeof FIELD_TYPE) != NULL;
}

static bool has_p256_key(const X509 *certificate) {
    char curve[32];
    const EVP_PKEY *key = X509_get0_pubkey(certificate);
    return key != NULL && EVP_PKEY_get_group_name(key, curve, sizeof curve, NULL) == 1 &&
           strcmp(curve, "prime256v1") == 0;
}

/*
 * The verification callback between nodes, which OpenSSL calls before it checks a signature of the peer's
 * chain. Node.js's own callback lets the verification continue after every error, and reports the error
 * later. Every signature of a self-made chain would so be checked, with keys as slow as the peer likes.
 */
static int accept_fast_keys(int is_valid_so_far, X509_STORE_CTX *verification) {
    (void)is_valid_so_far;
    const STACK_OF(X509) *chain = X509_STORE_CTX_get0_untrusted(verification); /* includes the leaf */
    for (int i = 0; i < sk_X509_num(chain); i++) {
        if (has_p256_key(sk_X509_value(chain, i))) continue;
        X509_STORE_CTX_set_error(verification, X509_V_ERR_CERT_REJECTED);
        return 0;
    }
    return 1;
}

/*
 * OpenSSL calls this function with each complete handshake message, just before it processes the message. The
 * function cannot return an error. It overwrites the message instead, so that a field is
 * invalid and the connection fails with an alert.
 */
static void filter_message(int is_sent, int version, int type, const void *message, size_t length,
                           SSL *connection, void *unused) {
    (void)version, (void)unused;
    if (!is_sent && type == SSL3_RT_HEADER && SSL_in_init(connection) &&
        increment(connection, record_count_index) > MAX_HANDSHAKE_RECORDS)
        SSL_set_shutdown(connection, SSL_RECEIVED_SHUTDOWN); /* as if the peer had closed the connection */
    if (is_sent || type != SSL3_RT_HANDSHAKE || length <= SSL3_HM_HEADER_LENGTH) return;
    /* Node.js would overwrite a callback that was set for the context, or for a new connection. */
    if (*(const unsigned char *)message == SSL3_MT_CERTIFICATE && is_between_nodes(connection))
        SSL_set_verify(connection, SSL_get_verify_mode(connection), accept_fast_keys);
    if (is_expensive(connection, message, length))
        memset((unsigned char *)message + SSL3_HM_HEADER_LENGTH, 0xff, length - SSL3_HM_HEADER_LENGTH);
}

/* OpenSSL calls this function for each new SSL_CTX, as the constructor of an application-specific data slot.
 */
static void filter_context(void *context, void *value, CRYPTO_EX_DATA *data, int index, long number,
                           void *pointer) {
    (void)value, (void)data, (void)index, (void)number, (void)pointer;
    SSL_CTX_set_msg_callback(context, filter_message);
    SSL_CTX_set_options(context, NO_RX_CERTIFICATE_COMPRESSION);
}

/* The entry point of a Node-API addon. The filter applies to every TLS context that the process creates
 * later. */
void *napi_register_module_v1(void *environment, void *exports) {
    (void)environment;
    ticket_count_index = CRYPTO_get_ex_new_index(CRYPTO_EX_INDEX_SSL, 0, NULL, NULL, NULL, NULL);
    record_count_index = CRYPTO_get_ex_new_index(CRYPTO_EX_INDEX_SSL, 0, NULL, NULL, NULL, NULL);
    CRYPTO_get_ex_new_index(CRYPTO_EX_INDEX_SSL_CTX, 0, NULL, filter_context, NULL, NULL);
    return exports;
}
