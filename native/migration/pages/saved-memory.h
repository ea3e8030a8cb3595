/*
 * The file that holds a process's lazy memory while the process is suspended to disk. `krg-pages save` writes
 * the file from the frozen process, and `krg-pages serve` later sends the file's pages in place of the
 * process's. Neither step needs a second copy of the memory in RAM. See docs/design/suspension.md.
 *
 * The file is a sequence of extents in ascending order. Each extent is a `struct saved_range` followed by its
 * pages. An empty range ends the file, so that a truncated file cannot pass for absent pages.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct saved_range {
    uint64_t start, end;
};

struct saved_extent {
    struct saved_range range;
    uint64_t offset; /* of the first page in the file */
};

struct saved_memory {
    struct saved_extent *extents;
    size_t count;
};

/*
 * Writes the present pages of a frozen process to the new file `path`. `process` is
 * "OUTER_PID@START_TICKS/UID". `ranges_path` has lines of the form "PID START-END" in ascending order, of
 * which only the lines with `image_pid` count. Returns false with the reason in failure().
 */
bool save_memory(const char *path, const char *process, uint32_t image_pid, const char *ranges_path);

/* Reads the extents of the file. Returns NULL with the reason in failure(). */
struct saved_memory *saved_memory_load(int file);

/* Returns the first extent that ends after `address`, or NULL. */
const struct saved_extent *saved_extent_after(const struct saved_memory *saved, uint64_t address);
