/*
 * Page hashes for incremental checkpoints, in krg-precopy. Each checkpoint stores a hash of every page, so
 * that the next checkpoint can omit the unchanged pages.
 */
#pragma once
#include "migration/memory/page-flags.h"
#include "migration/precopy/pagemap.h"

struct hash {
    uint64_t low, high;
};

/* The page hashes of one process, in the order of its CRIU pagemap image. */
struct hashes {
    uint64_t key[KRG_PAGE_BYTES / sizeof(uint64_t)];
    struct pagemap pages;
    uint64_t *first_index; /* for each pagemap entry, its first index in `values` */
    struct hash *values;
};

/*
 * Loads the hashes of process `pid` from the numbered subdirectory `dir_number` of `dir_fd`. If `dir_number`
 * is 0 or the hashes cannot be read, the result is an empty set with a new random key.
 */
void hashes_read(struct hashes *hashes, int dir_fd, int dir_number, uint32_t pid);

/*
 * Hashes a page with NH from UMAC (Black et al., 1999). For anyone who does not know the key, two different
 * pages collide with a probability of at most 2^-64.
 */
struct hash hash_page(const struct hashes *hashes, const void *page);

/* Returns the stored hash of the page at `address`, or NULL if the checkpoint has no such page. */
const struct hash *hash_at(const struct hashes *hashes, uint64_t address);

/* Returns true if the stored hash of the page at `address` equals `hash`. */
bool hash_matches(const struct hashes *hashes, uint64_t address, struct hash hash);

/*
 * Creates hashes-PID in `dir_fd` and writes the key. The caller appends the hashes and closes the file.
 * Returns NULL on error, with the reason in failure().
 */
FILE *hashes_write(const struct hashes *hashes, int dir_fd, uint32_t pid);
