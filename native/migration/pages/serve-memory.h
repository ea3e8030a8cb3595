/*
 * Memory transfer in `krg-pages serve`, on the source node of a migration. A frozen process is read through
 * /proc descriptors that keep referring to its original address space even after the process calls execve, as
 * long as another process keeps that address space alive.
 */
#pragma once
#include "migration/memory/page-flags.h"
#include "migration/memory/ranges.h"
#include "migration/pages/link.h"
#include "migration/pages/page-window.h"
#include "migration/pages/saved-memory.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct memory {
    uint32_t image_pid;      /* PID in CRIU's images */
    int mem_fd, pagemap;     /* /proc/PID/mem and /proc/PID/pagemap; -1: not open yet */
    struct ranges requested; /* requested by the target and not yet queued */
    bool has_requests;       /* a range was requested on this connection */
    /* Not NULL if the process is suspended to disk. Both descriptors then refer to its memory file. */
    struct saved_memory *saved;
};

/* Takes the pages from a suspended process's memory file. Returns false with the reason in failure(). */
bool memory_use_file(struct memory *memory, int file);

/* Forces the fallback for older kernels, which does not use PAGEMAP_SCAN. */
void memory_disable_scan(void);

/*
 * Sets `present[i]` for each of the `pages` pages from `address` that has contents. Returns the number of
 * such pages, or -1 with the reason in failure().
 */
int memory_present(struct memory *memory, uint64_t address, int pages, bool *present);

/*
 * Returns the address of the first page in [address, end) that has contents, or `end` if none has. Returns
 * UINT64_MAX on error, with the reason in failure().
 */
uint64_t memory_next_present(struct memory *memory, uint64_t address, uint64_t end);

/* Reads whole pages. Returns false on error, with the reason in failure(). */
bool memory_read(struct memory *memory, uint64_t address, void *into, size_t size);

/* ---- choosing and encoding the pages to send ---- */

/* Twice the target's MAX_URGENT_HISTORY, because the target repeats its requests after a reconnection. */
enum { MAX_URGENT = 512 };

struct urgent {
    uint32_t image_pid;
    uint64_t address;
};

struct source {
    struct memory *memories;
    int count;
    struct window window;
    struct urgent urgent[MAX_URGENT]; /* ring of faulted pages, oldest first */
    unsigned urgent_first, urgent_count;
    int current;           /* index in `memories` of the background transfer */
    uint64_t cursor;       /* next address of the background transfer */
    struct message header; /* header of the message in the outbox */
    uint32_t runs[CHUNK_PAGES * 2];
    uint64_t queued_bytes, acked_bytes; /* chunk bytes on this connection */
    uint64_t served_bytes, absent_pages, duplicate_pages, literal_pages;
    long long first_ms, last_ms, last_fault_ms;
};

void source_prepare(struct source *source);

/*
 * Call for each new connection. Clears the window of recently sent pages (page-window.h) and all requests,
 * because the target requests its missing pages again.
 */
void source_reset(struct source *source);

/* Returns the entry for the dumped process `image_pid`, creating the entry if necessary. */
struct memory *source_memory(struct source *source, uint32_t image_pid);

/* Handles MESSAGE_REQUEST: adds ranges to the background transfer. Returns false if the request is invalid or
 * exceeds a limit. */
bool source_request(struct source *source, uint32_t image_pid, const struct wire_range *ranges, size_t count);
/* Handles MESSAGE_URGENT: queues a faulted page ahead of the background transfer. Returns false if the
 * request is invalid or exceeds a limit. */
bool source_request_urgent(struct source *source, uint32_t image_pid, uint64_t address);

/* Handles MESSAGE_ACK. `bytes` is the total that the target has installed on this connection. */
void source_acknowledge(struct source *source, uint64_t bytes);

/* Returns true if pages can be sent now. */
bool source_has_work(struct source *source);

/*
 * Puts the next message into the link's outbox, which must be empty. Returns 1 if a message was queued, 0 if
 * nothing can be sent, or -1 if the memory cannot be read (see failure()).
 */
int source_fill(struct source *source, struct link *link);
