/*
 * The copy rounds of krg-precopy. Each round copies the pages that a running process has written since the
 * previous round, into a numbered directory in CRIU's image format. Written pages are found with a
 * write-protect userfaultfd (tracker.c) and PAGEMAP_SCAN.
 */
#include "migration/precopy/rounds.h"

#include "base/io/byte-queue.h"
#include "base/system/errors.h"
#include "migration/memory/disk-margin.h"
#include "migration/memory/mappings.h"
#include "migration/memory/page-flags.h"
#include "migration/precopy/pagemap.h"
#include "migration/precopy/tracker.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum { CHUNK_BYTES = 1 << 20, MIN_MAPPING_BYTES = 1 << 20, REGIONS = 1024 };
/*
 * Pages per call when scanning or removing write protection. The kernel holds the process's memory lock
 * during the call, about 0.4 ms for this many pages, and the process may be waiting for the lock.
 */
enum { LOCKED_PAGES = 1024 };
/* Descriptors per process that a round checks for O_DIRECT. A process with more is not pre-copied. */
enum { MAX_DESCRIPTORS = 65536 };

/* Reads the rest of `fd` and closes `fd`. `path` is for the error message. */
static char *read_and_close(int fd, const char *path) {
    char *text = NULL;
    size_t size = 0, capacity = 0;
    ssize_t count;
    do {
        if (size + 1 >= capacity) text = realloc(text, capacity = capacity * 2 + (1 << 16));
        if (text == NULL) kill_self();
        count = fd < 0 ? -1 : read(fd, text + size, capacity - size - 1);
        if (count > 0) size += (size_t)count;
    } while ((count > 0 && size <= MAX_PROC_FILE_BYTES) || (count < 0 && errno == EINTR));
    text[size] = '\0';
    if (count > 0) fail("%s has more than %d MiB", path, MAX_PROC_FILE_BYTES >> 20);
    if (count < 0) fail("cannot read %s: %m", path);
    if (fd >= 0) close(fd);
    if (count == 0) return text;
    free(text);
    return NULL;
}

char *read_proc_file(pid_t pid, const char *file) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/%s", pid, file);
    return read_and_close(open(path, O_RDONLY | O_CLOEXEC), path);
}

static int open_proc(pid_t pid, const char *file) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/%s", pid, file);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) fail("cannot open %s: %m", path);
    return fd;
}

/*
 * Selects private anonymous mappings that are large enough to be worth tracking. The stack is left to CRIU.
 */
static bool is_precopy_candidate(const struct mapping *mapping) {
    bool is_anonymous = mapping->name[0] == '\0' || strcmp(mapping->name, "[heap]") == 0 ||
                        strncmp(mapping->name, "[anon:", 6) == 0;
    return is_anonymous && mapping->inode == 0 && mapping->permissions[0] == 'r' &&
           mapping->permissions[3] == 'p' && mapping->end - mapping->start >= MIN_MAPPING_BYTES;
}

/*
 * Adds to `found` the pages of the mapping that are in RAM or swap and match the PAGEMAP_SCAN categories in
 * `mask` (negated for the bits in `inverted`). Excludes the shared zero page, which is equivalent to an
 * absent page, and guard pages, which are unreadable.
 *
 * @returns 1 on success, 0 if the mapping is not tracked, or -1 with the reason in failure()
 */
static int scan(int pagemap, const struct mapping *mapping, uint64_t flags, uint64_t inverted, uint64_t mask,
                struct ranges *found) {
    static struct krg_page_region regions[REGIONS];
    static uint64_t guard = KRG_PAGE_GUARD; /* supported since Linux 6.15 */
    for (uint64_t at = mapping->start; at < mapping->end;) {
        uint64_t excluded = KRG_PAGE_ZERO | guard;
        struct krg_page_scan arguments = {
            .size = sizeof arguments,
            .flags = flags | KRG_SCAN_CHECK_WPASYNC,
            .start = at,
            .end = mapping->end,
            .vec = (uintptr_t)regions,
            .vec_len = REGIONS,
            .max_pages = LOCKED_PAGES,
            .category_inverted = excluded | inverted,
            .category_mask = excluded | mask,
            .category_anyof_mask = KRG_PAGE_PRESENT | KRG_PAGE_SWAPPED,
            .return_mask = KRG_PAGE_PRESENT,
        };
        long count = ioctl(pagemap, KRG_PAGEMAP_SCAN, &arguments);
        if (count < 0 && errno == EPERM) return 0;
        if (count < 0 && errno == EINVAL && guard != 0) {
            guard = 0;
            continue;
        }
        if (count < 0) return fail("cannot scan %lx-%lx: %m", mapping->start, mapping->end) - 1;
        for (long i = 0; i < count; i++) ranges_add(found, regions[i].start, regions[i].end);
        at = arguments.walk_end;
    }
    return 1;
}

/*
 * Finds the pages written since the previous call, and write-protects them again. A new mapping is registered
 * for tracking, and all of its pages count as written.
 */
static bool scan_written(const struct tracked_process *process, int pagemap, const struct mapping *mapping,
                         struct ranges *found) {
    int scanned = scan(pagemap, mapping, KRG_SCAN_PROTECT, 0, KRG_PAGE_WRITTEN, found);
    if (scanned != 0) return scanned > 0;
    if (!tracker_watch(process->tracker, mapping->start, mapping->end))
        return true; /* the mapping is gone; CRIU will dump whatever replaces it */
    return scan(pagemap, mapping, KRG_SCAN_PROTECT, 0, 0, found) >= 0;
}

static bool is_zero(const void *page) {
    const uint64_t *words = page;
    return words[0] == 0 && memcmp(words, words + 1, KRG_PAGE_BYTES - sizeof *words) == 0;
}

/* Appends pages to the round's file, leaving holes for zero pages. */
static bool write_sparse(const struct round *round, const char *pages, size_t size) {
    if (!has_disk_margin(round->pages, size)) return fail("cannot write memory: %m");
    for (size_t from = 0, to; from < size; from = to) {
        bool zero = is_zero(pages + from);
        for (to = from + KRG_PAGE_BYTES; to < size && is_zero(pages + to) == zero;) to += KRG_PAGE_BYTES;
        for (size_t done = from; !zero && done < to;) {
            ssize_t count = pwrite(round->pages, pages + done, to - done, (off_t)(round->bytes + done));
            if (count <= 0) return fail("cannot write memory: %m");
            done += (size_t)count;
        }
    }
    return true;
}

/*
 * Records the file offsets of the pages in `round->written`, and packs the pages that must be written at
 * the start of `pages`. For an incremental checkpoint, a page is not packed if its hash matches the previous
 * checkpoint's hash in `process->previous`. Returns the number of bytes packed.
 */
static size_t record_pages(const struct tracked_process *process, struct round *round, uint64_t file_offset,
                           uint64_t start, char *pages, size_t size) {
    const struct hashes *previous = &process->previous;
    size_t kept_bytes = 0;
    if (previous->pages.count == 0) {
        if (size > 0) ranges_append(&round->written, start, start + size, file_offset);
        return size;
    }
    for (size_t at = 0; at < size; at += KRG_PAGE_BYTES) {
        bool same = hash_matches(previous, start + at, hash_page(previous, pages + at));
        ranges_append(&round->written, start + at, start + at + KRG_PAGE_BYTES,
                      same ? UNCHANGED_PAGE | (start + at) : file_offset + kept_bytes);
        if (same) continue;
        if (kept_bytes != at) memcpy(pages + kept_bytes, pages + at, KRG_PAGE_BYTES);
        kept_bytes += KRG_PAGE_BYTES;
    }
    return kept_bytes;
}

/*
 * Copies the ranges into the round's file. The descriptor of the memory is bound to the tracked address
 * space, whereas process_vm_readv(2) would follow the PID into a setuid program. An unreadable page has been
 * unmapped and is skipped: at the freeze, the page will be either absent or part of a new mapping.
 */
static bool copy_ranges(const struct tracked_process *process, struct round *round,
                        const struct ranges *ranges) {
    static _Alignas(KRG_PAGE_BYTES) char buffer[CHUNK_BYTES];
    size_t kept_bytes = 0;
    ssize_t count = -1; /* 0: the address space no longer exists */
    for (size_t i = 0; i < ranges->count && count != 0; i++)
        for (uint64_t at = ranges->items[i].start, end = ranges->items[i].end; at < end && count != 0;) {
            char *pages = buffer + kept_bytes;
            size_t space = CHUNK_BYTES - kept_bytes;
            count = pread(process->memory, pages, end - at < space ? (size_t)(end - at) : space, (off_t)at);
            size_t size = count < 0 ? 0 : (size_t)count & ~(KRG_PAGE_BYTES - 1);
            kept_bytes += record_pages(process, round, round->bytes + kept_bytes, at, pages, size);
            at += size > 0 ? size : KRG_PAGE_BYTES;
            if (kept_bytes < CHUNK_BYTES / 2) continue;
            if (!write_sparse(round, buffer, kept_bytes)) return false;
            round->bytes += kept_bytes;
            kept_bytes = 0;
        }
    bool ok = write_sparse(round, buffer, kept_bytes);
    round->bytes += kept_bytes;
    return ok;
}

bool for_each_part(const struct tracked_process *process, int round, uint64_t start, uint64_t end,
                   part_handler *handler, void *context) {
    if (round < 0) return handler(context, start, end, round, 0);
    const struct ranges *written = &process->rounds[round].written;
    for (size_t i = ranges_first_after(written, start); start < end;) {
        const struct range *next =
            i < written->count && written->items[i].start < end ? &written->items[i] : NULL;
        uint64_t until = next == NULL ? end : next->start;
        if (start < until) {
            if (!for_each_part(process, round - 1, start, until, handler, context)) return false;
            start = until;
            continue;
        }
        until = next->end < end ? next->end : end;
        if (!handler(context, start, until, round, next->source + (start - next->start))) return false;
        start = until;
        i++;
    }
    return true;
}

struct listing {
    struct pagemap pagemap;
    int round;
};

static bool list_part(void *context, uint64_t start, uint64_t end, int round, uint64_t file_offset) {
    struct listing *listing = context;
    (void)file_offset;
    pagemap_add(&listing->pagemap, start, end, round == listing->round ? PAGES_HERE : PAGES_IN_PARENT);
    return true;
}

static bool write_listing(const struct tracked_process *process, int dir_fd, int number) {
    char name[64];
    struct listing listing = {.pagemap = {.pages_id = process->pid}, .round = process->count - 1};
    for (size_t i = 0; i < process->copied.count; i++)
        for_each_part(process, listing.round, process->copied.items[i].start, process->copied.items[i].end,
                      list_part, &listing);
    snprintf(name, sizeof name, "%d/pagemap-%u.img", number, process->pid);
    bool ok = pagemap_write(&listing.pagemap, dir_fd, name);
    pagemap_free(&listing.pagemap);
    return ok;
}

static struct round *add_round(struct tracked_process *process, int dir_fd, int number) {
    char name[64];
    process->rounds = realloc(process->rounds, (size_t)(process->count + 1) * sizeof *process->rounds);
    if (process->rounds == NULL) kill_self();
    struct round *round = &process->rounds[process->count++];
    snprintf(name, sizeof name, "%d/pages-%u.img", number, process->pid);
    *round = (struct round){.pages = openat(dir_fd, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600)};
    if (round->pages < 0) fail("cannot create %s: %m", name);
    return round;
}

/* `name` is an entry of /proc/PID/fd, which is open as `descriptors`. A closed descriptor does not count. */
static bool allows_direct_reads(pid_t pid, int descriptors, const char *name) {
    char path[64], text[128] = "";
    unsigned flags;
    /* Skip sockets, pipes and epoll instances, whose fdinfo can be very long. */
    if (readlinkat(descriptors, name, text, 1) != 1 || text[0] != '/') return false;
    snprintf(path, sizeof path, "/proc/%d/fdinfo/%d", pid, atoi(name));
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return false;
    read(fd, text, sizeof text - 1);
    close(fd);
    return sscanf(text, "pos: %*s flags: %o", &flags) == 1 && (flags & O_DIRECT) != 0 &&
           (flags & O_ACCMODE) != O_WRONLY;
}

/*
 * Fails if the process may be in an O_DIRECT read. The device writes to pinned pages without a page fault, so
 * a page that a scan has write-protected during the read would count as unchanged. Call between the scan and
 * the copy: a read whose descriptor is closed by then has finished, and a later read faults when it pins the
 * pages.
 */
static bool check_no_direct_reads(pid_t pid) {
    int fd = open_proc(pid, "fd"), count = 0;
    if (fd < 0) return false;
    DIR *descriptors = fdopendir(fd);
    if (descriptors == NULL) kill_self();
    bool ok = true;
    for (const struct dirent *entry; ok && (entry = readdir(descriptors)) != NULL;) {
        if (entry->d_name[0] == '.') continue;
        if (++count > MAX_DESCRIPTORS) ok = fail("a process has more than %d descriptors", MAX_DESCRIPTORS);
        else if (allows_direct_reads(pid, fd, entry->d_name))
            ok = fail("descriptor %s has O_DIRECT, and direct reads bypass write tracking", entry->d_name);
    }
    closedir(descriptors);
    return ok;
}

/* The /proc files are reopened for each round, because the process may have called execve in the meantime. */
static bool copy_written(struct tracked_process *process, struct round *round) {
    struct mapping mapping;
    struct ranges written = {0};
    char *maps = read_proc_file(process->ref.pid, "maps"), *rest = maps;
    int pagemap = open_proc(process->ref.pid, "pagemap");
    bool ok = maps != NULL && pagemap >= 0;
    for (char *line; ok && (line = strsep(&rest, "\n")) != NULL;)
        if (parse_mapping(line, &mapping) && is_precopy_candidate(&mapping))
            ok = scan_written(process, pagemap, &mapping, &written);
    ok = ok && check_no_direct_reads(process->ref.pid) && copy_ranges(process, round, &written);
    ranges_clear(&written);
    free(maps);
    if (pagemap >= 0) close(pagemap);
    return ok;
}

bool round_copy(struct tracked_process *process, int dir_fd, int number) {
    struct round *round = add_round(process, dir_fd, number);
    if (round->pages < 0 || !copy_written(process, round)) return false;
    if (ftruncate(round->pages, (off_t)round->bytes) != 0) return fail("cannot write memory: %m");
    ranges_union(&process->copied, &round->written);
    return write_listing(process, dir_fd, number);
}

/*
 * Returns the address at which the next LOCKED_PAGES copied pages after `start` end, or UINT64_MAX if fewer
 * remain. The other pages do not count, because only copied pages have write protection to remove.
 */
static uint64_t batch_end(const struct ranges *copied, uint64_t start) {
    uint64_t left = LOCKED_PAGES * KRG_PAGE_BYTES;
    for (size_t i = ranges_first_after(copied, start); i < copied->count; i++) {
        uint64_t from = copied->items[i].start > start ? copied->items[i].start : start;
        if (copied->items[i].end - from >= left) return from + left;
        left -= copied->items[i].end - from;
    }
    return UINT64_MAX;
}

void open_maps(struct tracked_process *process) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/maps", process->ref.pid);
    process->maps = open(path, O_RDONLY | O_CLOEXEC);
}

void stop_tracking(struct tracked_process *process) {
    struct mapping mapping;
    if (process->tracker < 0) return;
    char *maps = read_and_close(process->maps, "the memory map"), *rest = maps;
    for (char *line; maps != NULL && (line = strsep(&rest, "\n")) != NULL;) {
        if (!parse_mapping(line, &mapping) || !is_precopy_candidate(&mapping)) continue;
        for (uint64_t at = mapping.start, end; at < mapping.end; at = end) {
            end = batch_end(&process->copied, at);
            if (end > mapping.end) end = mapping.end;
            tracker_unwatch(process->tracker, at, end);
        }
    }
    free(maps);
    close(process->tracker);
    process->tracker = -1;
}

bool round_finish(struct tracked_process *process) {
    struct mapping mapping;
    char *maps = read_proc_file(process->ref.pid, "maps"), *rest = maps;
    int pagemap = open_proc(process->ref.pid, "pagemap"), scanned = 1;
    for (char *line; maps != NULL && pagemap >= 0 && scanned >= 0 && (line = strsep(&rest, "\n")) != NULL;) {
        if (!parse_mapping(line, &mapping) || !is_precopy_candidate(&mapping)) continue;
        struct ranges unchanged = {0};
        scanned = scan(pagemap, &mapping, 0, KRG_PAGE_WRITTEN, KRG_PAGE_WRITTEN, &unchanged);
        for (size_t i = 0; scanned > 0 && i < unchanged.count; i++)
            ranges_add(&process->precopied, unchanged.items[i].start, unchanged.items[i].end);
        ranges_clear(&unchanged);
    }
    ranges_intersect(&process->precopied, &process->copied);
    bool ok = maps != NULL && pagemap >= 0 && scanned >= 0;
    free(maps);
    if (pagemap >= 0) close(pagemap);
    return ok;
}
