/* The archive with a job's temporary files: entries one after the other, each followed by its name and its
 * contents. Those of a directory are the entries in it, those of a link is where it leads. The outermost have
 * whole paths for names, as the job would write them. It is read on the machine that has written it. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

enum { MAX_TEMP_FILES = 4096, MAX_DEPTH = 16 };

struct entry {
    uint32_t mode; /* 0: it was there, and was too large */
    uint32_t name_bytes;
    uint64_t bytes; /* of its contents */
    struct timespec modified;
};

/* Writes what the open archive has of the regular file with this path to another one; false: nothing. */
bool extract_temp_file(int archive, const char *path, int to);

/* known-paths.c: notes a path for which a program's images are to be searched; MOST_TEMPORARY at most. It is
 * not copied. */
void add_search_path(const char *path);

/* Searches the open directory of CRIU's images, and closes it. */
void search_images(int images);

/* Whether the program has this path in its memory. */
bool is_path_referenced(const char *path);

/* Whether it has that of its series, which part-7 is one of: it may be another program's all the same. */
bool is_series_referenced(const char *path);
