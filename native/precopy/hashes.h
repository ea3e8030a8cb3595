/* A hash of each page of a save, by which the next one finds out what has not changed since: that is not
 * written again. */
#pragma once
#include "lib/page-flags.h"
#include "precopy/pagemap.h"

struct hash {
    uint64_t low, high;
};

/* Of the process with one PID, in the order of its pagemap. */
struct hashes {
    uint64_t key[KRG_PAGE_BYTES / sizeof(uint64_t)];
    struct pagemap pages;
    uint64_t *first_index; /* of each entry of the pagemap: where its hashes begin */
    struct hash *values;
};

/* Those in the directory NUMBER of `folder`; where that has none, or is 0, none, with a key of their own. */
void hashes_read(struct hashes *hashes, int dir_fd, int dir_number, uint32_t pid);

/* As NH of UMAC (Black and others, 1999): for who does not know the key two pages have the same one once in
 * 2^64 times. */
struct hash hash_page(const struct hashes *hashes, const void *page);

/* That of the page at `address`; NULL: there was none. */
const struct hash *hash_at(const struct hashes *hashes, uint64_t address);

/* Whether the page at `address` was the same. */
bool hash_matches(const struct hashes *hashes, uint64_t address, struct hash hash);

/* Begins a file with the hashes of the images in `folder`, which are to follow; NULL after fail(). */
FILE *hashes_write(const struct hashes *hashes, int dir_fd, uint32_t pid);
