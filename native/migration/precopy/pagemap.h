/*
 * Reads and writes CRIU's pagemap images for krg-precopy. pagemap-PID.img lists the address ranges of a
 * process's dumped pages, and pages-N.img holds their contents in the same order, without gaps.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

/* CRIU's entry flags: the pages are in the parent images, or in this image's own page file. */
enum { PAGES_IN_PARENT = 1, PAGES_HERE = 4 };

struct pagemap_entry {
    uint64_t start, end;
    unsigned flags;
};

struct pagemap {
    uint32_t pages_id; /* the N in pages-N.img */
    struct pagemap_entry *entries;
    size_t count, capacity;
};

/*
 * Appends a range, which must follow all existing ranges. Extends the last entry if the range is adjacent and
 * has the same flags.
 */
void pagemap_add(struct pagemap *pagemap, uint64_t start, uint64_t end, unsigned flags);

/* Whether a range of `pages` pages follows all existing ranges, starts at a page, and does not wrap around.
 */
bool pagemap_can_append(const struct pagemap *pagemap, uint64_t start, uint64_t pages);

/*
 * Appends the entries of an image to `pagemap`. Returns false if the image is malformed, or if an entry fails
 * pagemap_can_append(). A user's CRIU writes the images, so only a confined process may call this function.
 */
bool pagemap_parse(struct pagemap *pagemap, FILE *file);
/* Calls pagemap_parse() for `name` in `dir_fd`. Returns false on error, with the reason in failure(). */
bool pagemap_read(struct pagemap *pagemap, int dir_fd, const char *name);
/* Writes the image `name` in `dir_fd`. Returns false on error, with the reason in failure(). */
bool pagemap_write(const struct pagemap *pagemap, int dir_fd, const char *name);

void pagemap_free(struct pagemap *pagemap);

/*
 * Opens `name` in `dir_fd` as a stdio stream. `mode` is "r" or "w". Returns NULL on error, with the reason in
 * failure().
 */
FILE *open_file(int dir_fd, const char *name, const char *mode);
