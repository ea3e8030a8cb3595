/*
 * A growable ring buffer of bytes, used for stream and socket buffers. The buffer keeps its memory until
 * ring_shrink() is called.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>

struct ring {
    unsigned char *data;
    size_t capacity, start, length;
};

/* Grows the buffer so that `size` more bytes fit. Calls kill_self() if memory runs out. */
void ring_reserve(struct ring *ring, size_t size);

/*
 * Returns the contiguous free space after the last byte, and stores its length in `size`. Call ring_reserve()
 * before, and ring_commit() after filling the space.
 */
unsigned char *ring_free_span(struct ring *ring, size_t *size);
/* Appends `size` bytes that the caller has written to the space from ring_free_span(). */
void ring_commit(struct ring *ring, size_t size);

/* Returns the contiguous queued bytes that start at `offset`, and stores their number in `size`. */
const unsigned char *ring_span(const struct ring *ring, size_t offset, size_t *size);

void ring_append(struct ring *ring, const void *data, size_t size);
void ring_prepend(struct ring *ring, const void *data, size_t size);

/*
 * Copies `size` bytes, starting at `offset`, to `data` without removing them. The queue must contain those
 * bytes.
 */
void ring_copy(const struct ring *ring, size_t offset, void *data, size_t size);

/* Drops the first `size` bytes. */
void ring_drop(struct ring *ring, size_t size);

/*
 * Frees the memory of a queue that is empty and has grown large. Call after the queue has been idle for a
 * while.
 */
void ring_shrink(struct ring *ring);

/* Returns whether ring_shrink() would free memory. */
bool ring_can_shrink(const struct ring *ring);

/*
 * Kills this process with SIGKILL. Called on an unrecoverable error, usually a lack of memory, in programs
 * such as the deputy and the shim, which relay a migrated program's streams. A relay must not continue with
 * bytes missing, and must not exit with a status that the parent would mistake for the program's own. SIGKILL
 * is the signal that the kernel's OOM killer would have sent.
 */
_Noreturn void kill_self(void);
