/*
 * Fuzzes the agent's filter of TLS handshake messages, which an unauthenticated peer can reach. The filter
 * must overwrite the whole body of every expensive message, and change nothing else. Each message of the
 * input is a u8 of `enum flag`, a u8 amount of padding, and the handshake message.
 *
 * Replaces: SSL_get_certificate
 * Covers: transport/certificate-filter/addon.c
 */
#include "transport/certificate-filter/addon.c"

#include "isolation.h"

enum flag { IS_SENT = 1, IS_ALERT = 2, IS_MEMBER = 4 };
enum { PADDING_UNIT_BYTES = 16 };

static uint8_t flags;
static unsigned tickets;

/* The filter only compares the result with NULL. */
X509 *__wrap_SSL_get_certificate(const SSL *connection) {
    return (flags & IS_MEMBER) != 0 ? (X509 *)connection : NULL;
}

/* Takes the identifier from OpenSSL, and not from the filter. */
static bool names_field_type(const unsigned char *message, size_t length) {
    const ASN1_OBJECT *prime_field = OBJ_nid2obj(NID_X9_62_prime_field);
    return memmem(message, length, OBJ_get0_data(prime_field), OBJ_length(prime_field) - 1) != NULL;
}

static bool must_reject(const unsigned char *message, size_t length) {
    if ((flags & (IS_SENT | IS_ALERT)) != 0 || length <= SSL3_HM_HEADER_LENGTH) return false;
    if ((flags & IS_MEMBER) != 0 && length > MAX_MEMBER_MESSAGE_BYTES) return true;
    switch (message[0]) {
    case SSL3_MT_NEWSESSION_TICKET: return ++tickets > MAX_SESSION_TICKETS;
    case SSL3_MT_CERTIFICATE:
        return names_field_type(message, length) ||
               ((flags & IS_MEMBER) != 0 && length > MAX_MEMBER_CHAIN_BYTES);
    default: return message[0] == SSL3_MT_KEY_UPDATE || message[0] == COMPRESSED_CERTIFICATE;
    }
}

static void play_message(SSL *connection, struct reader *message) {
    flags = read_u8(message);
    const size_t padding = read_u8(message) * PADDING_UNIT_BYTES, length = bytes_left(message) + padding;
    unsigned char *expected = calloc(length, 1), *filtered = malloc(length);
    read_field(message, expected, length - padding);
    filter_message(flags & IS_SENT, TLS1_3_VERSION,
                   (flags & IS_ALERT) != 0 ? SSL3_RT_ALERT : SSL3_RT_HANDSHAKE,
                   memcpy(filtered, expected, length), length, connection, NULL);
    if (must_reject(expected, length))
        memset(expected + SSL3_HM_HEADER_LENGTH, 0xff, length - SSL3_HM_HEADER_LENGTH);
    REQUIRE(memcmp(filtered, expected, length) == 0);
    free(expected);
    free(filtered);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static SSL_CTX *context;
    if (context == NULL) {
        napi_register_module_v1(NULL, NULL);
        context = SSL_CTX_new(TLS_method());
    }
    SSL *connection = SSL_new(context);
    tickets = 0;
    for (struct reader input = make_reader(data, size), message; next_message(&input, &message);)
        play_message(connection, &message);
    SSL_free(connection);
    return 0;
}
