/* What LISTEN and CONNECT have in common: where the other side is, and how each proves who it is. */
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

/* Takes the pair if it is one of these. False: it is, and makes no sense (failure() is set). */
bool parse_endpoint(struct endpoint *endpoint, const char *key, const char *value);

/* Whether everything is there that a connection needs. */
bool is_endpoint_complete(const struct endpoint *endpoint);
