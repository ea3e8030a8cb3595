/* The memory of a frozen process, through descriptors that keep meaning it even after the process has
 * become another program, as long as somebody holds it. */
#pragma once
#include "lib/page-flags.h"
#include "lib/ranges.h"
#include "pages/link.h"
#include "pages/page-window.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct memory {
    uint32_t image_pid;      /* PID in the images */
    int mem_fd, pagemap;     /* /proc/PID/mem and /proc/PID/pagemap; -1: not open yet */
    struct ranges requested; /* asked for and not yet put on the way */
    bool has_requests;       /* whether anything was asked for over this connection */
};

/* From now on the way of older kernels, without PAGEMAP_SCAN. */
void memory_disable_scan(void);

/* Opens (or opens again) the memory of `pid`. False with failure(). */
bool memory_open(struct memory *memory, long pid);

/* Marks which of `pages` pages from `address` on have contents. Returns how many, or -1 with failure(). */
int memory_present(struct memory *memory, uint64_t address, int pages, bool *present);

/* The first page in address..end that has contents, or `end`. UINT64_MAX with failure(). */
uint64_t memory_next_present(struct memory *memory, uint64_t address, uint64_t end);

/* Reads whole pages. False with failure(). */
bool memory_read(struct memory *memory, uint64_t address, void *into, size_t size);

/* The source's pages on their way: which come next, and in what form. */

enum { MAX_URGENT = 256 };

struct urgent {
    uint32_t image_pid;
    uint64_t address;
};

struct source {
    struct memory *memories;
    int count;
    struct window window;
    struct urgent urgent[MAX_URGENT]; /* a ring; the oldest goes first */
    unsigned urgent_first, urgent_count;
    int current;           /* the memory that goes in the background, */
    uint64_t cursor;       /* and from where on */
    struct message header; /* of what is in the outbox */
    uint32_t runs[CHUNK_PAGES * 2];
    uint64_t queued_bytes, acked_bytes; /* of chunks over this connection */
    uint64_t served_bytes, absent_pages, duplicate_pages, literal_pages;
    long long first_ms, last_ms, last_fault_ms;
};

void source_prepare(struct source *source);

/* A new connection: the other side knows nothing and asks anew. */
void source_reset(struct source *source);

/* The memory of a member; it is made if there is none yet. */
struct memory *source_memory(struct source *source, uint32_t image_pid);

/* WANT and URGENT. */
void source_request(struct source *source, uint32_t image_pid, const struct wire_range *ranges, size_t count);
void source_request_urgent(struct source *source, uint32_t image_pid, uint64_t address);

/* SETTLED. */
void source_acknowledge(struct source *source, uint64_t bytes);

/* Whether there is something that may be sent now. */
bool source_has_work(struct source *source);

/* Puts what comes next into the link's free outbox. 1: something, 0: nothing to send, -1: the memory
 * cannot be read (failure()). */
int source_fill(struct source *source, struct link *link);
