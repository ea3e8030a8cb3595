/*
 * Connection settings that the agent (krgd) gives to both sides of krg-pages, in the LISTEN frame (fetch) and
 * the CONNECT frame (serve): the address, the TLS credentials and the migration's token, a secret that
 * the serve side presents to the fetch side.
 */
#pragma once
#include "pages/messages.h"
#include "tls/tls.h"

#include <stdbool.h>

struct endpoint {
    struct credentials credentials;
    const char *host;
    long port;
    unsigned char token[TOKEN_BYTES];
    bool has_token;
};

/*
 * Stores one `key=value` setting without copying `value`, and ignores unknown keys. Returns false for an
 * invalid value, with the reason in failure().
 */
bool parse_endpoint(struct endpoint *endpoint, const char *key, const char *value);

/* Returns true if all credentials and the token are set. Otherwise the reason is in failure(). */
bool is_endpoint_complete(const struct endpoint *endpoint);
