/*
 * Format of the archive in which krg-user-files stores the temporary files of a job (a periodically
 * checkpointed process tree). The archive is a sequence of entries, each followed by its name and its
 * contents. A directory's contents are its entries, and a symbolic link's contents are its target. Top-level
 * entries have absolute paths as names, spelled as the job would spell them. The archive is read only on the
 * machine that wrote it.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

enum { MAX_TEMP_FILES = 4096, MAX_DEPTH = 16 };

struct entry {
    uint32_t mode; /* 0: the file existed but could not be archived, for example because of its size */
    uint32_t name_bytes;
    uint64_t bytes; /* size of the contents */
    struct timespec modified;
};

/*
 * Writes the archived contents of the regular file `path` to the descriptor `to`. Returns false if the
 * archive has no such file or the write fails.
 */
bool extract_temp_file(int archive, const char *path, int to);

/*
 * Registers a path for search_images(); at most MAX_TEMP_FILES paths. The string is not copied. This function
 * and the following functions are defined in image-search.c.
 */
void add_search_path(const char *path);

/* Searches the CRIU images in the open directory `images` for the registered paths, and closes `images`. */
void search_images(int images);

/* Whether search_images() found this path in the job's memory or among its open files. */
bool is_path_referenced(const char *path);

/*
 * Whether search_images() found the stem of the path's numbered series, such as "part-" for "part-7". The
 * file may still belong to another program.
 */
bool is_series_referenced(const char *path);
