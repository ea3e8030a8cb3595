/* What krg-pages says to krg-pages over the network. The order is in docs/native-protocol.md. */
#pragma once
#include "lib/page-flags.h"

#include <stdint.h>

enum message_type {
    MESSAGE_HELLO = 1,      /* serve: payload is the token */
    MESSAGE_WELCOME = 2,    /* fetch: index is 1 if all images are here */
    MESSAGE_FILE = 3,       /* serve: address is the offset; payload is u16 length of the name, name, bytes */
    MESSAGE_END_IMAGES = 4, /* serve: index files with length bytes have been sent */
    MESSAGE_REQUEST = 5,    /* fetch: payload is n x (u64 start, u64 end) of `member` */
    MESSAGE_URGENT = 6,     /* fetch: a thread waits for the page at address */
    /* Serve: length bytes from address on, pages of slots from index on; payload is runs, the literal pages
       follow it. */
    MESSAGE_CHUNK = 7,
    MESSAGE_GAP = 8,      /* serve: length bytes from address on are absent */
    MESSAGE_COMPLETE = 9, /* fetch: nothing is missing any more; index is the outcome */
    MESSAGE_PING = 10,
    MESSAGE_ACK = 11, /* fetch: length bytes of CHUNKs have been placed over this connection */
};

enum { PROTOCOL_VERSION = 1, TOKEN_BYTES = 32, MAX_PAYLOAD_BYTES = (1 << 16) + 512, MAX_NAME_BYTES = 128 };

/* Little-endian, as x86-64 has it. */
struct message {
    uint8_t type, version;
    uint16_t reserved;
    uint32_t size; /* of the payload */
    uint32_t image_pid;
    uint32_t index;
    uint64_t address, length;
};
_Static_assert(sizeof(struct message) == 32, "struct message is the 32-byte wire format");

enum { CHUNK_PAGES = 64, URGENT_PAGES = 16, WINDOW_PAGES = 4096 };

/* How much fetch places before it says so again. */
enum { ACK_INTERVAL_BYTES = 1 << 18 };

/* The payload of a CHUNK: runs, kind in the upper four bits and the count of pages below; a COPY run is
 * followed by a slot a page. */
enum run_kind { RUN_ABSENT = 0, RUN_COPY = 1, RUN_LITERAL = 2 };
#define RUN_SHIFT 28
#define RUN_COUNT(run) ((run) & ((1U << RUN_SHIFT) - 1))
#define RUN_KIND(run) ((run) >> RUN_SHIFT)

struct wire_range {
    uint64_t start, end;
};
