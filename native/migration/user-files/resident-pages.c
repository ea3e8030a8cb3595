/*
 * The `resident` query of krg-user-files. Lists the ranges of mapped files that processes have in memory, so
 * that the target of a migration can prefetch those ranges (prefetch.c).
 */
#include "migration/user-files/user-files.h"

#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PAGE_BYTES = 4096,
    BATCH_PAGES = 8192,           /* pagemap entries per read */
    MAX_PAGES = 1 << 20,          /* pages scanned per query: 4 GiB */
    MAX_RANGES = 4096,            /* ranges collected per query */
    GAP_BYTES = 128 << 10,        /* smaller gaps are not worth a separate read */
    MAX_OUTPUT_BYTES = 256 << 10, /* limits the total length of the paths in the reply */
};
static const uint64_t PRESENT = 1ULL << 63; /* see proc_pid_pagemap(5) */

struct range {
    char *path;
    unsigned long begin, end; /* file offsets */
};
static struct range ranges[MAX_RANGES];
static size_t range_count, pages_left;

static void add_range(const char *path, unsigned long begin, unsigned long end) {
    struct range *last = range_count > 0 ? &ranges[range_count - 1] : NULL;
    if (last != NULL && strcmp(last->path, path) == 0 && begin >= last->begin &&
        begin <= last->end + GAP_BYTES) {
        if (end > last->end) last->end = end;
        return;
    }
    char *copy = range_count < MAX_RANGES ? strdup(path) : NULL;
    if (copy != NULL) ranges[range_count++] = (struct range){copy, begin, end};
}

/*
 * Collects the present pages of one mapping. Includes pages that were copied on write, because the kernel
 * reads the file's page before the restore overwrites the page.
 */
static void scan_pages(int pagemap, const char *path, unsigned long from, unsigned long to,
                       unsigned long offset) {
    static uint64_t pages[BATCH_PAGES];
    while (from < to && pages_left > 0) {
        size_t wanted = (to - from) / PAGE_BYTES;
        if (wanted > BATCH_PAGES) wanted = BATCH_PAGES;
        if (wanted > pages_left) wanted = pages_left;
        ssize_t length =
            pread(pagemap, pages, wanted * sizeof *pages, (off_t)(from / PAGE_BYTES * sizeof *pages));
        if (length <= 0) return;
        size_t count = (size_t)length / sizeof *pages;
        for (size_t i = 0; i < count; i++)
            if ((pages[i] & PRESENT) != 0)
                add_range(path, offset + i * PAGE_BYTES, offset + (i + 1) * PAGE_BYTES);
        pages_left -= count;
        from += count * PAGE_BYTES;
        offset += count * PAGE_BYTES;
    }
}

static void scan_process(const ExpectedProcess *expected) {
    static char *line;
    static size_t size;
    struct process_handle process;
    if (!open_expected_process(&process, expected)) return;
    int pagemap = open_process_memory(&process, "pagemap", O_RDONLY);
    FILE *maps = pagemap < 0 ? NULL : fdopen(open_process_memory(&process, "maps", O_RDONLY), "r");
    close_process(&process);
    while (maps != NULL && getline(&line, &size, maps) > 0) {
        unsigned long from, to, offset, inode;
        int path_offset = 0;
        char mode[5];
        if (sscanf(line, "%lx-%lx %4s %lx %*s %lu %n", &from, &to, mode, &offset, &inode, &path_offset) != 5)
            continue;
        line[strcspn(line, "\n")] = '\0';
        /*
         * Skip shared mappings. Writes through them cause no cache invalidation on other nodes, so a
         * prefetched page could go stale.
         */
        if (mode[3] != 's' && inode != 0 && line[path_offset] == '/')
            scan_pages(pagemap, line + path_offset, from, to, offset);
    }
    if (maps != NULL) fclose(maps);
    if (pagemap >= 0) close(pagemap);
}

static int compare_ranges(const void *left, const void *right) {
    const struct range *first = left, *second = right;
    int path_order = strcmp(first->path, second->path);
    return path_order != 0 ? path_order : first->begin < second->begin ? -1 : first->begin > second->begin;
}

void query_resident_ranges(const ExpectedProcesses *query) {
    range_count = 0;
    pages_left = MAX_PAGES;
    for (size_t i = 0; i < query->n_processes; i++) scan_process(query->processes[i]);
    size_t count = range_count;
    qsort(ranges, count, sizeof *ranges, compare_ranges);
    size_t output_bytes = 0;
    for (size_t i = 0; i < count && output_bytes < MAX_OUTPUT_BYTES;) {
        unsigned long end = ranges[i].end;
        size_t next = i + 1;
        for (; next < count && strcmp(ranges[next].path, ranges[i].path) == 0 &&
               ranges[next].begin <= end + GAP_BYTES;
             next++)
            if (ranges[next].end > end) end = ranges[next].end;
        print_result(CONTROL(resident_range, .path = ranges[i].path, .offset = ranges[i].begin,
                             .bytes = end - ranges[i].begin));
        output_bytes += strlen(ranges[i].path);
        i = next;
    }
    for (size_t i = 0; i < count; i++) free(ranges[i].path);
}
