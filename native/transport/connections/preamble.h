/*
 * The first bytes of a data connection between two nodes. All connections to a node arrive on one TCP port,
 * and krg-dispatch passes each connection to the endpoint that the preamble names. An endpoint is a program
 * that accepts connections: the agent (krgd), or the listening side of krg-pages, krg-homefs or krg-netproxy.
 *
 * The TLS handshake follows the preamble immediately, and nothing answers the preamble, so the preamble costs
 * no round trip. Connections to the agent have no preamble. See docs/design/transport.md.
 */
#pragma once
#include <stddef.h>
#include <stdio.h>

enum { ENDPOINT_ID_BYTES = 16, ENDPOINT_NAME_BYTES = 2 * ENDPOINT_ID_BYTES + 1 };

/* Includes the version of this format. The first byte must differ from TLS_HANDSHAKE_RECORD. */
#define PREAMBLE_MAGIC "KRG1"

/* The first byte of every TLS connection (RFC 8446, section 5.1). */
enum { TLS_HANDSHAKE_RECORD = 22 };

/* The name of the endpoint that receives the connections without a preamble. */
#define AGENT_ENDPOINT "agent"

struct preamble {
    char magic[sizeof PREAMBLE_MAGIC - 1];
    unsigned char id[ENDPOINT_ID_BYTES];
};

/* Writes the file name of the endpoint's socket, which is the ID in hexadecimal. */
static inline void format_endpoint_name(const struct preamble *preamble, char name[ENDPOINT_NAME_BYTES]) {
    for (size_t i = 0; i < ENDPOINT_ID_BYTES; i++) snprintf(name + 2 * i, 3, "%02x", preamble->id[i]);
}
