/*
 * Parses the connection settings that the agent (krgd) gives to both sides of krg-pages, in the LISTEN frame
 * (fetch) and the CONNECT frame (serve): the address, the TLS credentials and the migration's token.
 */
#include "pages/endpoint.h"

#include "lib/errors.h"
#include "lib/text-files.h"

#include <string.h>

bool parse_endpoint(struct endpoint *endpoint, const char *key, const char *value) {
    if (strcmp(key, "ca") == 0) endpoint->credentials.ca = value;
    if (strcmp(key, "cert") == 0) endpoint->credentials.cert = value;
    if (strcmp(key, "key") == 0) endpoint->credentials.key = value;
    if (strcmp(key, "peer") == 0) endpoint->credentials.peer = value;
    if (strcmp(key, "host") == 0 || strcmp(key, "address") == 0) endpoint->host = value;
    if (strcmp(key, "port") == 0 && !parse_number(value, 0, 65535, &endpoint->port))
        return fail("port=%.20s: invalid port number", value);
    if (strcmp(key, "token") == 0) {
        endpoint->has_token = parse_hex(value, endpoint->token, TOKEN_BYTES);
        if (!endpoint->has_token) return fail("token=: expected %d hexadecimal digits", TOKEN_BYTES * 2);
    }
    return true;
}

bool is_endpoint_complete(const struct endpoint *endpoint) {
    const struct credentials *credentials = &endpoint->credentials;
    if (credentials->ca != NULL && credentials->cert != NULL && credentials->key != NULL &&
        credentials->peer != NULL && endpoint->has_token)
        return true;
    return fail("ca=, cert=, key=, peer= and token= are required");
}
