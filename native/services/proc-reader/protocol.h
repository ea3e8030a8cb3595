/*
 * The messages between the agent's addon (addon.c) and krg-proc-reader (main.c). Each direction has a pipe.
 *
 * A request is one write of `struct request`, up to the null byte of `paths`. The request fits PIPE_BUF, so
 * one read returns all of it.
 */
#pragma once
#include <limits.h>
#include <stddef.h>
#include <stdint.h>

enum {
    MAX_ENTRIES = 64,
    MAX_ENTRY_BYTES = 4096, /* the longest link target */
    MAX_RESULT_BYTES = MAX_ENTRIES * (sizeof(int32_t) + MAX_ENTRY_BYTES),
};

/* The kind of data to read from each path. As in exec-locked-entries.ts. */
enum entry_kind { KIND_FILE, KIND_LINK, KIND_DIRECTORY, KIND_MODE, KIND_COUNT };

struct request {
    uint32_t kind;                           /* an enum entry_kind */
    char paths[PIPE_BUF - sizeof(uint32_t)]; /* separated by spaces */
};

/* A reply ends after `result_bytes` bytes of `result`. */
struct reply {
    uint32_t result_bytes;
    char result[MAX_RESULT_BYTES]; /* for each path, a 32-bit length or negative errno, and then the bytes */
};
