/* Writes and indexes the memory file of a suspended process. saved-memory.h describes the format. */
#include "migration/pages/saved-memory.h"

#include "base/process/process-handle.h"
#include "base/system/errors.h"
#include "migration/memory/disk-margin.h"
#include "migration/pages/serve-memory.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { EXTENT_PAGES = 256 };

static bool write_extent(struct memory *memory, FILE *file, struct saved_range range) {
    static char pages[EXTENT_PAGES * KRG_PAGE_BYTES];
    size_t size = range.end - range.start;
    if (!memory_read(memory, range.start, pages, size)) return false;
    return (has_disk_margin(fileno(file), size) && fwrite(&range, sizeof range, 1, file) == 1 &&
            fwrite(pages, 1, size, file) == size) ||
           fail("cannot write the memory to disk: %m");
}

static bool write_range(struct memory *memory, FILE *file, struct saved_range range) {
    bool present[EXTENT_PAGES];
    for (uint64_t at = range.start; (at = memory_next_present(memory, at, range.end)) < range.end;) {
        uint64_t remaining_pages = (range.end - at) / KRG_PAGE_BYTES;
        int pages = remaining_pages < EXTENT_PAGES ? (int)remaining_pages : EXTENT_PAGES;
        if (memory_present(memory, at, pages, present) < 0) return false;
        for (int from = 0, to; from < pages; from = to + 1) {
            for (to = from; to < pages && present[to];) to++;
            struct saved_range run = {at + (uint64_t)from * KRG_PAGE_BYTES,
                                      at + (uint64_t)to * KRG_PAGE_BYTES};
            if (to > from && !write_extent(memory, file, run)) return false;
        }
        at += (uint64_t)pages * KRG_PAGE_BYTES;
    }
    return failure()[0] == '\0'; /* memory_next_present() also ends the loop with an error */
}

static bool open_memory(struct memory *memory, const char *argument) {
    struct process_ref ref;
    struct process_handle process;
    if (!parse_process_ref(atoi(argument), argument, &ref)) return fail("invalid process %s", argument);
    return open_process(&process, ref) &&
           (memory->pagemap = open_process_memory(&process, "pagemap", O_RDONLY)) >= 0 &&
           (memory->mem_fd = open_process_memory(&process, "mem", O_RDONLY)) >= 0;
}

/* The program exits after this function, so nothing is closed on failure. */
bool save_memory(const char *path, const char *process, uint32_t image_pid, const char *ranges_path) {
    struct memory memory = {.image_pid = image_pid};
    struct saved_range range;
    if (!open_memory(&memory, process)) return false;
    FILE *ranges = fopen(ranges_path, "re");
    if (ranges == NULL) return fail("cannot open %s: %m", ranges_path);
    FILE *file = fdopen(open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600), "w");
    if (file == NULL) return fail("cannot create %s: %m", path);
    for (uint32_t pid;
         fscanf(ranges, "%" SCNu32 " %" SCNx64 "-%" SCNx64, &pid, &range.start, &range.end) == 3;)
        if (pid == image_pid && !write_range(&memory, file, range)) return false;
    if (!feof(ranges)) return fail("cannot read %s", ranges_path);
    return (fwrite(&(struct saved_range){0}, sizeof range, 1, file) == 1 && fclose(file) == 0) ||
           fail("cannot write the memory to disk: %m");
}

struct saved_memory *saved_memory_load(int file) {
    struct saved_memory *saved = calloc(1, sizeof *saved);
    struct saved_range range;
    size_t capacity = 0;
    if (saved == NULL) kill_self();
    for (uint64_t offset = 0, end = 0; pread(file, &range, sizeof range, (off_t)offset) == sizeof range;) {
        if (range.start == 0 && range.end == 0) return saved;
        if (range.start < end || range.end <= range.start || (range.start | range.end) % KRG_PAGE_BYTES != 0)
            break;
        if (saved->count == capacity)
            saved->extents =
                reallocarray(saved->extents, capacity = 2 * capacity + 64, sizeof *saved->extents);
        if (saved->extents == NULL) kill_self();
        saved->extents[saved->count++] = (struct saved_extent){range, offset + sizeof range};
        offset += sizeof range + range.end - range.start;
        end = range.end;
    }
    free(saved->extents);
    free(saved);
    fail("the memory file of the suspended process is damaged");
    return NULL;
}

const struct saved_extent *saved_extent_after(const struct saved_memory *saved, uint64_t address) {
    size_t low = 0, high = saved->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (saved->extents[middle].range.end <= address) low = middle + 1;
        else high = middle;
    }
    return low < saved->count ? &saved->extents[low] : NULL;
}
