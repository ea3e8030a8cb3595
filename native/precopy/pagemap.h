/* CRIU's images about the memory of a process: pagemap-PID.img says which pages are where, pages-N.img has
 * them, in the same order and without gaps. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

/* Flags of an entry. */
enum { PAGES_IN_PARENT = 1, PAGES_HERE = 4 };

struct pagemap_entry {
    uint64_t start, end;
    unsigned flags;
};

struct pagemap {
    uint32_t pages_id; /* the N of its file */
    struct pagemap_entry *entries;
    size_t count, capacity;
};

/* Behind all others; joined with the last one if it goes on there. */
void pagemap_add(struct pagemap *pagemap, uint64_t start, uint64_t end, unsigned flags);

/* Both in the directory that `folder` is open on. False after fail(). */
bool pagemap_read(struct pagemap *pagemap, int dir_fd, const char *name);
bool pagemap_write(const struct pagemap *pagemap, int dir_fd, const char *name);

void pagemap_free(struct pagemap *pagemap);

/* Opens a file there with stdio; NULL after fail(). `mode`: "r" or "w". */
FILE *open_file(int dir_fd, const char *name, const char *mode);
