/*
 * A growable ring buffer of bytes, used for stream and socket buffers. The buffer keeps its memory until
 * ring_shrink() is called.
 */
#include "base/io/byte-queue.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const size_t MIN_CAPACITY_BYTES = 4096;
/*
 * ring_shrink() frees only buffers larger than this size. A buffer is not freed as soon as it is empty,
 * because a busy queue empties many times per second, and faulting in fresh pages costs more than the
 * copying.
 */
static const size_t RETAINED_CAPACITY_BYTES = 16384;

void kill_self(void) {
    kill(getpid(), SIGKILL);
    __builtin_trap(); /* an allowlist may deny kill(2) to a forked process */
}

void ring_copy(const struct ring *ring, size_t offset, void *data, size_t size) {
    unsigned char *to = data;
    while (size > 0) {
        size_t part;
        const unsigned char *from = ring_span(ring, offset, &part);
        if (part > size) part = size;
        memcpy(to, from, part);
        to += part;
        offset += part;
        size -= part;
    }
}

void ring_reserve(struct ring *ring, size_t size) {
    size_t new_capacity = ring->capacity == 0 ? MIN_CAPACITY_BYTES : ring->capacity;
    while (new_capacity - ring->length < size) new_capacity *= 2;
    if (new_capacity == ring->capacity) return;
    unsigned char *data = malloc(new_capacity);
    if (data == NULL) kill_self();
    ring_copy(ring, 0, data, ring->length);
    free(ring->data);
    ring->data = data;
    ring->capacity = new_capacity;
    ring->start = 0;
}

unsigned char *ring_free_span(struct ring *ring, size_t *size) {
    if (ring->length == 0) ring->start = 0;
    size_t end = ring->start + ring->length;
    if (end < ring->capacity) {
        *size = ring->capacity - end;
        return ring->data + end;
    }
    *size = ring->capacity - ring->length;
    return ring->data + (end - ring->capacity);
}

void ring_commit(struct ring *ring, size_t size) {
    ring->length += size;
}

const unsigned char *ring_span(const struct ring *ring, size_t offset, size_t *size) {
    size_t rest = ring->length - offset;
    size_t at = ring->start + offset;
    if (at >= ring->capacity) at -= ring->capacity;
    size_t contiguous = ring->capacity - at;
    *size = rest < contiguous ? rest : contiguous;
    return ring->data == NULL ? NULL : ring->data + at; /* C forbids adding even 0 to a null pointer */
}

void ring_append(struct ring *ring, const void *data, size_t size) {
    const unsigned char *from = data;
    ring_reserve(ring, size);
    while (size > 0) {
        size_t part;
        unsigned char *to = ring_free_span(ring, &part);
        if (part > size) part = size;
        memcpy(to, from, part);
        ring_commit(ring, part);
        from += part;
        size -= part;
    }
}

void ring_prepend(struct ring *ring, const void *data, size_t size) {
    struct ring joined = {0};
    ring_reserve(&joined, size + ring->length);
    ring_append(&joined, data, size);
    ring_copy(ring, 0, joined.data + size, ring->length);
    joined.length += ring->length;
    free(ring->data);
    *ring = joined;
}

void ring_drop(struct ring *ring, size_t size) {
    ring->length -= size;
    ring->start += size;
    if (ring->start >= ring->capacity) ring->start -= ring->capacity;
    if (ring->length == 0) ring->start = 0;
}

bool ring_can_shrink(const struct ring *ring) {
    return ring->length == 0 && ring->capacity > RETAINED_CAPACITY_BYTES;
}

void ring_shrink(struct ring *ring) {
    if (!ring_can_shrink(ring)) return;
    free(ring->data);
    *ring = (struct ring){0};
}
