/* Parses a pagemap image in a confined child process of krg-precopy. See pagemap-reader.h. */
#include "migration/precopy/pagemap-reader.h"

#include "base/io/byte-queue.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "migration/memory/page-flags.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

/* The child's output is a series of these records, and is empty for an invalid image. */
struct page_range {
    uint64_t start, pages;
};

static _Noreturn void run_reader(FILE *image, int output) {
    struct pagemap parsed = {0};
    FILE *to = fdopen(output, "w");
    if (to == NULL || !enter_empty_root(SHIM_UID)) _exit(1);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    close_all_except(0, (int[]){fileno(image), output}, 2);
    if (!allow_only_syscalls(NULL, 0) || !pagemap_parse(&parsed, image)) _exit(1);
    for (size_t i = 0; i < parsed.count; i++) {
        const struct pagemap_entry *entry = &parsed.entries[i];
        const struct page_range range = {entry->start, (entry->end - entry->start) / KRG_PAGE_BYTES};
        fwrite(&range, sizeof range, 1, to);
    }
    _exit(fflush(to) != 0);
}

/* The child may be compromised, and hashes.c computes the indexes of its table from the ranges. */
static bool receive_ranges(struct pagemap *pagemap, FILE *from, uint64_t pages_left) {
    for (struct page_range range; fread(&range, sizeof range, 1, from) == 1; pages_left -= range.pages) {
        if (range.pages == 0 || range.pages > pages_left ||
            !pagemap_can_append(pagemap, range.start, range.pages))
            return false;
        pagemap_add(pagemap, range.start, range.start + range.pages * KRG_PAGE_BYTES, 0);
    }
    return pages_left == 0;
}

bool read_pagemap_in_child(struct pagemap *pagemap, int dir_fd, const char *name, uint64_t page_count) {
    int ends[2];
    FILE *image = open_file(dir_fd, name, "r");
    if (image == NULL) return false;
    const bool has_pipe = pipe2(ends, O_CLOEXEC) == 0;
    const pid_t child = has_pipe ? fork() : -1;
    if (child == 0) run_reader(image, ends[1]);
    fclose(image);
    if (!has_pipe) return false;
    close(ends[1]);
    FILE *from = fdopen(ends[0], "r");
    if (from == NULL) kill_self();
    const bool ok = child > 0 && receive_ranges(pagemap, from, page_count);
    fclose(from);
    if (child > 0 && kill(child, SIGKILL) == 0) waitpid(child, NULL, 0);
    return ok;
}
