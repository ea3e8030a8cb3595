/*
 * The last step of krg-precopy: combines the pre-copied pages with CRIU's dump of the frozen process. A
 * "round" is one pass that copied memory while the process was running. CRIU's images omit the pages that are
 * unchanged since their round. This module either marks those pages as stored in the parent images, or copies
 * them into CRIU's page file.
 */
#include "migration/precopy/images.h"

#include "base/system/errors.h"
#include "migration/memory/disk-margin.h"
#include "migration/memory/page-flags.h"
#include "migration/precopy/pagemap.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { CHUNK_BYTES = 1 << 20, MAX_NAME = 64 };

/*
 * Reads CRIU's pagemap, and inserts the pre-copied ranges, which CRIU did not dump (see skipped.c), as
 * PAGES_IN_PARENT entries.
 */
static bool read_merged(const struct tracked_process *process, int dir_fd, const char *name,
                        struct pagemap *merged) {
    struct pagemap dumped = {0};
    struct ranges all, *precopied = &all;
    size_t next = 0;
    bool ok = pagemap_read(&dumped, dir_fd, name);
    merged->pages_id = dumped.pages_id;
    ranges_copy(precopied, &process->precopied);
    for (size_t i = 0; i < dumped.count; i++) /* prefer CRIU's copy of a page that CRIU dumped anyway */
        ranges_remove(precopied, dumped.entries[i].start, dumped.entries[i].end);
    for (size_t i = 0; ok && i <= dumped.count; i++) {
        uint64_t limit = i < dumped.count ? dumped.entries[i].start : UINT64_MAX;
        for (; next < precopied->count && precopied->items[next].start < limit; next++)
            pagemap_add(merged, precopied->items[next].start, precopied->items[next].end, PAGES_IN_PARENT);
        if (i < dumped.count) pagemap_add(merged, limit, dumped.entries[i].end, dumped.entries[i].flags);
    }
    pagemap_free(&dumped);
    ranges_clear(precopied);
    return ok;
}

bool images_link_parent(const struct tracked_process *process, int dir_fd) {
    char name[MAX_NAME];
    struct pagemap merged = {0};
    snprintf(name, sizeof name, "pagemap-%u.img", process->pid);
    bool ok = read_merged(process, dir_fd, name, &merged) && pagemap_write(&merged, dir_fd, name);
    pagemap_free(&merged);
    return ok;
}

struct output {
    const struct tracked_process *process;
    int from, to; /* CRIU's page file, and its replacement */
    FILE *hashes;
    uint64_t read_offset, parent_bytes;
    struct pagemap pagemap;
};

static bool is_zero(const void *page) {
    const uint64_t *words = page;
    return words[0] == 0 && memcmp(words, words + 1, KRG_PAGE_BYTES - sizeof *words) == 0;
}

static bool write_pages(const struct output *output, const char *pages, size_t size) {
    if (size > 0 && !has_disk_margin(output->to, size)) return fail("cannot write memory: %m");
    for (size_t done = 0; done < size;) {
        ssize_t count = write(output->to, pages + done, size - done);
        if (count <= 0) return fail("cannot write memory: %m");
        done += (size_t)count;
    }
    return true;
}

static void record_page(struct output *output, uint64_t address, struct hash hash, unsigned flags) {
    fwrite(&hash, sizeof hash, 1, output->hashes);
    pagemap_add(&output->pagemap, address, address + KRG_PAGE_BYTES, flags);
    if (flags == PAGES_IN_PARENT) output->parent_bytes += KRG_PAGE_BYTES;
}

/*
 * Records and writes a run of pages. Zero pages are omitted, because they are equivalent to absent pages.
 * Pages that the parent images already hold (the previous checkpoint, or a first round that stays on disk as
 * the parent) are recorded but not written again.
 */
static bool write_changed_pages(struct output *output, char *pages, uint64_t start, size_t size,
                                unsigned flags) {
    const struct hashes *previous = &output->process->previous;
    size_t kept_bytes = 0;
    for (size_t at = 0; at < size; at += KRG_PAGE_BYTES) {
        if (is_zero(pages + at)) continue;
        struct hash hash = hash_page(previous, pages + at);
        bool same = flags == PAGES_IN_PARENT || hash_matches(previous, start + at, hash);
        record_page(output, start + at, hash, same ? PAGES_IN_PARENT : flags);
        if (same) continue;
        if (kept_bytes < at) memcpy(pages + kept_bytes, pages + at, KRG_PAGE_BYTES);
        kept_bytes += KRG_PAGE_BYTES;
    }
    return write_pages(output, pages, kept_bytes);
}

static bool copy_from_file(struct output *output, int file, uint64_t file_offset,
                           const struct pagemap_entry *entry) {
    static _Alignas(KRG_PAGE_BYTES) char buffer[CHUNK_BYTES];
    for (uint64_t at = entry->start; at < entry->end;) {
        size_t size = entry->end - at < CHUNK_BYTES ? (size_t)(entry->end - at) : CHUNK_BYTES;
        ssize_t count = pread(file, buffer, size, (off_t)file_offset);
        if (count != (ssize_t)size) return fail("cannot read pre-copied memory: %m");
        if (!write_changed_pages(output, buffer, at, size, entry->flags)) return false;
        file_offset += size;
        at += size;
    }
    return true;
}

static bool copy_part(void *context, uint64_t start, uint64_t end, int round, uint64_t file_offset) {
    struct output *output = context;
    const struct tracked_process *process = output->process;
    struct pagemap_entry entry = {start, end,
                                  round == 0 && process->keeps_first_round ? PAGES_IN_PARENT : PAGES_HERE};
    if (round < 0) return fail("a page of process %u was not copied", process->pid);
    if ((file_offset & UNCHANGED_PAGE) == 0)
        return copy_from_file(output, process->rounds[round].pages, file_offset, &entry);
    for (uint64_t at = start; at < end; at += KRG_PAGE_BYTES)
        record_page(output, at, *hash_at(&process->previous, at), PAGES_IN_PARENT);
    return true;
}

static bool copy_all(struct output *output, const struct pagemap *merged) {
    for (size_t i = 0; i < merged->count; i++) {
        const struct pagemap_entry *entry = &merged->entries[i];
        if (entry->flags == PAGES_IN_PARENT) {
            if (!for_each_part(output->process, output->process->count - 1, entry->start, entry->end,
                               copy_part, output))
                return false;
            continue;
        }
        if (!copy_from_file(output, output->from, output->read_offset, entry)) return false;
        output->read_offset += entry->end - entry->start;
    }
    return true;
}

static bool close_hashes(FILE *hashes) {
    bool ok = ferror(hashes) == 0;
    return (fclose(hashes) == 0 && ok) || fail("cannot write the page hashes: %m");
}

bool images_merge(const struct tracked_process *process, int dir_fd, uint64_t *parent_bytes) {
    char name[MAX_NAME], pages[MAX_NAME], new_pages[MAX_NAME];
    struct pagemap merged = {0};
    snprintf(name, sizeof name, "pagemap-%u.img", process->pid);
    if (!read_merged(process, dir_fd, name, &merged)) return false;
    snprintf(pages, sizeof pages, "pages-%u.img", merged.pages_id);
    snprintf(new_pages, sizeof new_pages, "pages-%u.new", merged.pages_id);
    struct output output = {.process = process,
                            .from = openat(dir_fd, pages, O_RDWR | O_CLOEXEC | O_NOFOLLOW),
                            .to = openat(dir_fd, new_pages, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600),
                            .hashes = hashes_write(&process->previous, dir_fd, process->pid),
                            .pagemap = {.pages_id = merged.pages_id}};
    bool ok = (output.from >= 0 && output.to >= 0) || fail("cannot open %s: %m", pages);
    ok = ok && output.hashes != NULL && copy_all(&output, &merged) &&
         pagemap_write(&output.pagemap, dir_fd, name);
    if (ok && renameat(dir_fd, new_pages, dir_fd, pages) != 0) ok = fail("cannot replace %s: %m", pages);
    if (output.hashes != NULL && !close_hashes(output.hashes)) ok = false;
    if (output.from >= 0) close(output.from);
    if (output.to >= 0) close(output.to);
    pagemap_free(&merged);
    pagemap_free(&output.pagemap);
    *parent_bytes += output.parent_bytes;
    return ok;
}
