/* Holds the contents of small files between their FUSE_OPEN and FUSE_READ. See opened-contents.h. */
#include "sandbox/homefs/remote/opened-contents.h"

#include "base/system/clock.h"
#include "sandbox/homefs/common/protocol.h"

#include <stdlib.h>
#include <string.h>

enum { SLOTS = 64 };
/* A program that keeps a file open and reads much later gets the current bytes, even from a live mapping. */
static const long long TTL_MS = 1000;

static struct contents {
    uint64_t node, handle;
    long long since_ms;
    size_t size;
    char *bytes; /* NULL: free slot */
} slots[SLOTS];  /* indexed by node ID */

static void clear_slot(struct contents *slot) {
    free(slot->bytes);
    *slot = (struct contents){0};
}

void keep_contents(uint64_t node, uint64_t handle, const void *contents, size_t size) {
    struct contents *slot = &slots[node % SLOTS];
    clear_slot(slot);
    char *bytes = size <= MAX_OPENED_CONTENT_BYTES ? malloc(size) : NULL;
    if (bytes != NULL) *slot = (struct contents){node, handle, now_ms(), size, memcpy(bytes, contents, size)};
}

void drop_contents(uint64_t node) {
    if (slots[node % SLOTS].node == node) clear_slot(&slots[node % SLOTS]);
}

int read_contents(uint64_t node, const struct fuse_read_in *read, void *body) {
    struct contents *slot = &slots[node % SLOTS];
    if (slot->bytes == NULL || slot->node != node || slot->handle != read->fh || !fills_page_cache(read) ||
        read->offset >= slot->size || now_ms() - slot->since_ms > TTL_MS)
        return -1;
    size_t left = slot->size - read->offset, size = read->size < left ? read->size : left;
    memcpy(body, slot->bytes + read->offset, size);
    if (size == slot->size) clear_slot(slot);
    return (int)size;
}
