/*
 * Wire protocol between `krg-pages serve` (source node of a migration) and `krg-pages fetch` (target node).
 * The comment on each message type names the sender, and refers to the fields of struct message. See also
 * docs/reference/native-protocol.md.
 */
#pragma once
#include "migration/memory/page-flags.h"

#include <stdint.h>

enum message_type {
    MESSAGE_HELLO = 1,      /* serve: the payload is the secret token that authenticates the sender */
    MESSAGE_WELCOME = 2,    /* fetch: `index` is 1 if all images have already arrived */
    MESSAGE_FILE = 3,       /* serve: `address` is the file offset; payload: u16 name length, name, data */
    MESSAGE_END_IMAGES = 4, /* serve: `index` files with `length` bytes in total were sent */
    /* fetch: the payload lists the missing ranges (struct wire_range) of `image_pid` */
    MESSAGE_REQUEST = 5,
    MESSAGE_URGENT = 6, /* fetch: a thread is waiting for the page at `address` */
    /*
     * serve: `length` bytes of memory at `address`, which occupy the slots of the page window (page-window.h)
     * from `index` on. The payload is a list of runs (enum run_kind), and the literal pages follow the
     * payload.
     */
    MESSAGE_CHUNK = 7,
    MESSAGE_GAP = 8,      /* serve: `length` bytes at `address` have no contents */
    MESSAGE_COMPLETE = 9, /* fetch: no page is missing; `index` is 1 if all processes have exited, else 0 */
    MESSAGE_PING = 10,    /* either side: keepalive */
    MESSAGE_ACK = 11,     /* fetch: `length` bytes of chunks were installed on this connection */
};

enum { PROTOCOL_VERSION = 1, TOKEN_BYTES = 32, MAX_PAYLOAD_BYTES = (1 << 16) + 512, MAX_NAME_BYTES = 128 };

/* The header of every message. Fields are little-endian, the native order of x86-64. */
struct message {
    uint8_t type, version;
    uint16_t reserved;
    uint32_t size; /* payload size in bytes */
    uint32_t image_pid;
    uint32_t index;
    uint64_t address, length;
};
_Static_assert(sizeof(struct message) == 32, "struct message is the 32-byte wire format");

enum { CHUNK_PAGES = 64, URGENT_PAGES = 16, WINDOW_PAGES = 4096 };

/* fetch sends MESSAGE_ACK once it has installed this many more bytes and its control queue is empty. */
enum { ACK_INTERVAL_BYTES = 1 << 18 };

/*
 * The payload of MESSAGE_CHUNK is a list of runs. A run is a u32 with the kind in the upper four bits and the
 * page count in the rest. RUN_ABSENT pages are zero or not present. RUN_LITERAL pages are sent in full.
 * RUN_COPY pages duplicate earlier pages, and the run is followed by one u32 window slot per page.
 */
enum run_kind { RUN_ABSENT = 0, RUN_COPY = 1, RUN_LITERAL = 2 };
#define RUN_SHIFT 28
#define RUN_COUNT(run) ((run) & ((1U << RUN_SHIFT) - 1))
#define RUN_KIND(run) ((run) >> RUN_SHIFT)

struct wire_range {
    uint64_t start, end;
};
