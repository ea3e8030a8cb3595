/* The archive with a job's temporary files: entries one after the other, each followed by its name and its
 * contents. Those of a directory are the entries in it, those of a link is where it leads. The outermost have
 * whole paths for names, as the job would write them. It is read on the machine that has written it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

enum { MOST_TEMPORARY = 256, MOST_DEPTH = 16, MOST_TEMPORARY_BYTES = 16 << 20 };

struct entry {
    uint32_t mode; /* 0: it was there, and was too large */
    uint32_t name_bytes;
    uint64_t bytes; /* of its contents */
    struct timespec modified;
};

/* Writes what the open archive has of the regular file with this path to another one; false: nothing. */
bool extract_temporary(int archive, const char *path, int to);
