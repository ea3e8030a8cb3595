/*
 * Memory transfer in `krg-pages serve`, on the source node of a migration. The `memory_` functions read a
 * frozen process through /proc/PID/mem and /proc/PID/pagemap. Those descriptors keep referring to the
 * original address space even after the process calls execve, as long as another process keeps that address
 * space alive. The `source_` functions choose which pages to send next and encode them.
 */
#include "migration/pages/serve-memory.h"

#include "base/system/clock.h"
#include "base/system/errors.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { ENTRIES = 512 };

/* Limits on what the target can make this process store. A range takes 24 bytes. */
enum { MAX_UNOPENED_PROCESSES = 4096, MAX_REQUESTED_RANGES = 1 << 20 };
static const uint64_t ADDRESS_LIMIT = 1ULL << 56; /* the end of user space with five-level paging */

static bool can_scan = true; /* PAGEMAP_SCAN is available (Linux 6.7) */

void memory_disable_scan(void) {
    can_scan = false;
}

/*
 * Returns false with errno if the address space no longer exists. On many kernels, PAGEMAP_SCAN succeeds in
 * that case and finds no pages, and the guest would receive zeros.
 */
static bool check_exists(const struct memory *memory) {
    uint64_t entry;
    ssize_t count = pread(memory->pagemap, &entry, sizeof entry, 0);
    if (count == 0) errno = ESRCH;
    return count > 0;
}

/*
 * Uses PAGEMAP_SCAN to find the pages that are in RAM or swap. Excludes file pages, the shared zero page
 * (equivalent to an absent page) and guard pages (unreadable). Returns the number of regions, or -1 with
 * errno.
 */
static long scan(const struct memory *memory, uint64_t start, uint64_t end, struct krg_page_region *regions,
                 size_t count, uint64_t max_pages, uint64_t *walk_end) {
    static uint64_t excluded = KRG_PAGE_ZERO | KRG_PAGE_FILE | KRG_PAGE_GUARD;
    for (;;) {
        struct krg_page_scan arguments = {
            .size = sizeof arguments,
            .start = start,
            .end = end,
            .vec = (uintptr_t)regions,
            .vec_len = count,
            .max_pages = max_pages,
            .category_inverted = excluded,
            .category_mask = excluded,
            .category_anyof_mask = KRG_PAGE_PRESENT | KRG_PAGE_SWAPPED,
            .return_mask = KRG_PAGE_PRESENT,
        };
        long found = ioctl(memory->pagemap, KRG_PAGEMAP_SCAN, &arguments);
        *walk_end = arguments.walk_end;
        if (found >= 0) return check_exists(memory) ? found : -1;
        if (errno != EINVAL || (excluded & KRG_PAGE_GUARD) == 0) return found;
        excluded &= ~KRG_PAGE_GUARD; /* unsupported before Linux 6.15 */
    }
}

/* Implements memory_present() for kernels without PAGEMAP_SCAN, by reading /proc/PID/pagemap. */
static int read_entries(const struct memory *memory, uint64_t address, int pages, bool *present) {
    uint64_t entries[ENTRIES];
    int count = 0;
    ssize_t byte_count = (ssize_t)sizeof *entries * pages;
    if (pread(memory->pagemap, entries, (size_t)byte_count, (off_t)(address / KRG_PAGE_BYTES * 8)) !=
        byte_count) {
        fail("cannot read the page table of %u: %s", memory->image_pid,
             errno != 0 ? strerror(errno) : "the process exited");
        return -1;
    }
    for (int i = 0; i < pages; i++) {
        present[i] = (entries[i] & (KRG_ENTRY_PRESENT | KRG_ENTRY_SWAPPED)) != 0 &&
                     (entries[i] & KRG_ENTRY_GUARD) == 0;
        count += present[i];
    }
    return count;
}

bool memory_use_file(struct memory *memory, int file) {
    memory->mem_fd = file;
    memory->pagemap = dup(file);
    return (memory->saved = saved_memory_load(file)) != NULL;
}

static uint64_t next_saved(const struct memory *memory, uint64_t address, uint64_t end) {
    const struct saved_extent *extent = saved_extent_after(memory->saved, address);
    if (extent == NULL || extent->range.start >= end) return end;
    return extent->range.start > address ? extent->range.start : address;
}

static int find_saved(const struct memory *memory, uint64_t address, int pages, bool *present) {
    int count = 0;
    for (int i = 0; i < pages; i++, address += KRG_PAGE_BYTES)
        count += present[i] = next_saved(memory, address, UINT64_MAX) == address;
    return count;
}

/* Like pread(2) on /proc/PID/mem, for a present page. */
static ssize_t read_some(const struct memory *memory, uint64_t address, void *into, size_t size) {
    if (memory->saved == NULL) return pread(memory->mem_fd, into, size, (off_t)address);
    const struct saved_extent *extent = saved_extent_after(memory->saved, address);
    size_t available = extent->range.end - address;
    return pread(memory->mem_fd, into, size < available ? size : available,
                 (off_t)(extent->offset + address - extent->range.start));
}

int memory_present(struct memory *memory, uint64_t address, int pages, bool *present) {
    struct krg_page_region regions[ENTRIES];
    uint64_t end = address + (uint64_t)pages * KRG_PAGE_BYTES, walk_end;
    errno = 0;
    if (memory->saved != NULL) return find_saved(memory, address, pages, present);
    if (!can_scan) return read_entries(memory, address, pages, present);
    long found = scan(memory, address, end, regions, ENTRIES, 0, &walk_end);
    if (found < 0 && (errno == ENOTTY || errno == EINVAL)) {
        can_scan = false;
        return read_entries(memory, address, pages, present);
    }
    if (found < 0) {
        fail("cannot scan the memory of %u: %m", memory->image_pid);
        return -1;
    }
    int count = 0;
    memset(present, 0, (size_t)pages * sizeof *present);
    for (long i = 0; i < found; i++)
        for (uint64_t at = regions[i].start; at < regions[i].end; at += KRG_PAGE_BYTES, count++)
            present[(at - address) / KRG_PAGE_BYTES] = true;
    return count;
}

static uint64_t next_in_entries(const struct memory *memory, uint64_t address, uint64_t end) {
    bool present[ENTRIES];
    for (uint64_t at = address; at < end; at += ENTRIES * KRG_PAGE_BYTES) {
        uint64_t remaining_pages = (end - at) / KRG_PAGE_BYTES;
        int pages = remaining_pages < ENTRIES ? (int)remaining_pages : ENTRIES;
        int count = read_entries(memory, at, pages, present);
        if (count < 0) return UINT64_MAX;
        for (int i = 0; i < pages && count > 0; i++)
            if (present[i]) return at + (uint64_t)i * KRG_PAGE_BYTES;
    }
    return end;
}

uint64_t memory_next_present(struct memory *memory, uint64_t address, uint64_t end) {
    struct krg_page_region region;
    uint64_t walk_end;
    errno = 0;
    if (memory->saved != NULL) return next_saved(memory, address, end);
    if (!can_scan) return next_in_entries(memory, address, end);
    for (uint64_t at = address; at < end; at = walk_end) {
        long found = scan(memory, at, end, &region, 1, 1, &walk_end);
        if (found > 0) return region.start;
        if (found == 0 && walk_end > at) continue;
        if (found < 0 && (errno == ENOTTY || errno == EINVAL)) return next_in_entries(memory, at, end);
        fail("cannot scan the memory of %u: %m", memory->image_pid);
        return UINT64_MAX;
    }
    return end;
}

bool memory_read(struct memory *memory, uint64_t address, void *into, size_t size) {
    for (size_t done = 0; done < size;) {
        errno = 0;
        ssize_t count = read_some(memory, address + done, (char *)into + done, size - done);
        if (count > 0) done += (size_t)count;
        else if (count == 0 || errno != EINTR)
            return fail("cannot read the memory of %u at %llx: %s", memory->image_pid,
                        (unsigned long long)(address + done),
                        count < 0 ? strerror(errno) : "the address space no longer exists");
    }
    return true;
}

/* ---- choosing and encoding the pages to send ---- */

void source_prepare(struct source *source) {
    window_prepare(&source->window);
}

void source_reset(struct source *source) {
    window_reset(&source->window);
    source->urgent_count = 0;
    source->queued_bytes = source->acked_bytes = 0;
    source->current = 0;
    source->cursor = 0;
    int kept_count = 0;
    for (int i = 0; i < source->count; i++) {
        ranges_clear(&source->memories[i].requested);
        source->memories[i].has_requests = false;
        if (source->memories[i].pagemap >= 0) source->memories[kept_count++] = source->memories[i];
    }
    source->count = kept_count;
}

struct memory *source_memory(struct source *source, uint32_t image_pid) {
    for (int i = 0; i < source->count; i++)
        if (source->memories[i].image_pid == image_pid) return &source->memories[i];
    source->memories = realloc(source->memories, (size_t)(source->count + 1) * sizeof *source->memories);
    if (source->memories == NULL) kill_self();
    struct memory *memory = &source->memories[source->count++];
    *memory = (struct memory){.image_pid = image_pid, .mem_fd = -1, .pagemap = -1};
    return memory;
}

/*
 * Returns the record of a process that the target names, or NULL if the target has exceeded a limit. The
 * memory need not be open yet: a restarted sender can get the target's requests before the agent's orders.
 */
static struct memory *requested_memory(struct source *source, uint32_t image_pid) {
    struct memory *memory = source_memory(source, image_pid);
    size_t unopened_count = 0, range_count = 0;
    for (int i = 0; i < source->count; i++) {
        unopened_count += source->memories[i].pagemap < 0;
        range_count += source->memories[i].requested.count;
    }
    return unopened_count <= MAX_UNOPENED_PROCESSES && range_count <= MAX_REQUESTED_RANGES ? memory : NULL;
}

static bool is_valid_range(uint64_t start, uint64_t end) {
    return (start | end) % KRG_PAGE_BYTES == 0 && start < end && end <= ADDRESS_LIMIT;
}

bool source_request(struct source *source, uint32_t image_pid, const struct wire_range *ranges,
                    size_t count) {
    struct memory *memory = requested_memory(source, image_pid);
    if (memory == NULL) return false;
    if (source->first_ms == 0) source->first_ms = now_ms();
    memory->has_requests = true;
    for (size_t i = 0; i < count; i++)
        if (!is_valid_range(ranges[i].start, ranges[i].end)) return false;
    /* `requested` can hold a million ranges, so sort the message's ranges first and merge only once. */
    struct ranges added = {0};
    for (size_t i = 0; i < count; i++) ranges_add(&added, ranges[i].start, ranges[i].end);
    ranges_union(&memory->requested, &added);
    ranges_clear(&added);
    return true;
}

bool source_request_urgent(struct source *source, uint32_t image_pid, uint64_t address) {
    if (requested_memory(source, image_pid) == NULL || !is_valid_range(address, address + KRG_PAGE_BYTES))
        return false;
    source->last_fault_ms = now_ms();
    if (source->first_ms == 0) source->first_ms = source->last_fault_ms;
    if (source->urgent_count == MAX_URGENT) {
        /* The target limits its open requests, so the oldest page has arrived by now. */
        source->urgent_first = (source->urgent_first + 1) % MAX_URGENT;
        source->urgent_count--;
    }
    unsigned at = (source->urgent_first + source->urgent_count++) % MAX_URGENT;
    source->urgent[at] = (struct urgent){image_pid, address};
    return true;
}

/*
 * For FAULT_WINDOW_MS after a page fault, another fault is likely. Less data is kept in flight during that
 * time, so that the faulted page does not wait behind a long queue. Without faults, the larger limit keeps
 * the connection saturated.
 */
static const long long FAULT_WINDOW_MS = 50;
static const uint64_t MAX_IN_FLIGHT_BYTES = 1 << 22, MAX_IN_FLIGHT_FAULTING_BYTES = 1 << 20;

static bool had_recent_fault(const struct source *source) {
    return now_ms() - source->last_fault_ms < FAULT_WINDOW_MS;
}

void source_acknowledge(struct source *source, uint64_t bytes) {
    source->acked_bytes = bytes;
}

static bool has_urgent_work(struct source *source) {
    return source->urgent_count > 0 &&
           source_memory(source, source->urgent[source->urgent_first].image_pid)->mem_fd >= 0;
}

/* Returns true if flow control allows more background pages, for which no thread is waiting. */
static bool has_send_window(const struct source *source) {
    return source->queued_bytes - source->acked_bytes <
           (had_recent_fault(source) ? MAX_IN_FLIGHT_FAULTING_BYTES : MAX_IN_FLIGHT_BYTES);
}

bool source_has_work(struct source *source) {
    if (has_urgent_work(source)) return true;
    for (int i = 0; i < source->count; i++)
        if (source->memories[i].requested.count > 0 && source->memories[i].mem_fd >= 0)
            return has_send_window(source);
    return false;
}

/*
 * Reads the present pages into consecutive slots of the window, the buffer of recently sent pages in which
 * duplicates are looked up.
 */
static bool read_present(struct memory *memory, struct window *window, uint32_t slot, uint64_t address,
                         const bool *present, int pages) {
    for (int from = 0, to; from < pages; from = to) {
        to = from + 1;
        if (!present[from]) continue;
        while (to < pages && present[to]) to++;
        size_t size = (size_t)(to - from) * KRG_PAGE_BYTES;
        if (!memory_read(memory, address + (uint64_t)from * KRG_PAGE_BYTES,
                         window_page(window, slot + (uint32_t)from), size))
            return false;
    }
    return true;
}

/*
 * Chooses the encoding of one page. For RUN_COPY, sets `*duplicate_slot` to the slot of the identical page.
 */
static enum run_kind classify(struct source *source, uint32_t slot, bool present, uint32_t *duplicate_slot) {
    int match;
    if (!present || is_zero_page(window_page(&source->window, slot))) {
        source->absent_pages++;
        return RUN_ABSENT;
    }
    match = window_find_duplicate(&source->window, slot);
    if (match < 0) {
        source->literal_pages++;
        return RUN_LITERAL;
    }
    source->duplicate_pages++;
    *duplicate_slot = (uint32_t)match;
    return RUN_COPY;
}

/*
 * Encodes the pages as runs of equal `run_kind`. Queues on the link the header, the runs and the literal
 * pages, which are the only pages whose contents are sent.
 */
static void queue_chunk(struct source *source, struct link *link, uint32_t slot, const bool *present,
                        int pages) {
    uint32_t word_count = 0, run = 0, duplicate_slot = 0;
    struct outbox *outbox = &link->outbox;
    link_queue_bulk(link, &source->header, sizeof source->header);
    link_queue_bulk(link, source->runs, sizeof *source->runs);
    for (int i = 0; i < pages; i++) {
        uint32_t page = slot + (uint32_t)i;
        enum run_kind kind = classify(source, page, present[i], &duplicate_slot);
        bool same = i > 0 && RUN_KIND(source->runs[run]) == kind;
        if (!same) {
            run = word_count++;
            source->runs[run] = (uint32_t)kind << RUN_SHIFT;
        }
        source->runs[run]++;
        if (kind == RUN_COPY) source->runs[word_count++] = duplicate_slot;
        if (kind != RUN_LITERAL) continue;
        if (same) outbox->pieces[outbox->count - 1].iov_len += KRG_PAGE_BYTES;
        else link_queue_bulk(link, window_page(&source->window, page), KRG_PAGE_BYTES);
    }
    source->header.size = word_count * (uint32_t)sizeof *source->runs;
    outbox->pieces[1].iov_len = source->header.size;
}

/*
 * Queues a chunk of at most `max_pages` pages from `address`, not beyond `end`. If none of those pages is
 * present, queues a MESSAGE_GAP for the whole hole instead. Returns 1, or -1 with the reason in failure().
 */
static int queue_pages(struct source *source, struct link *link, struct memory *memory, uint64_t address,
                       uint64_t end, int max_pages) {
    bool present[CHUNK_PAGES];
    uint64_t remaining_pages = (end - address) / KRG_PAGE_BYTES;
    int pages = remaining_pages < (uint64_t)max_pages ? (int)remaining_pages : max_pages;
    int found = memory_present(memory, address, pages, present);
    if (found < 0) return -1;
    source->header = (struct message){.type = MESSAGE_CHUNK,
                                      .version = PROTOCOL_VERSION,
                                      .image_pid = memory->image_pid,
                                      .address = address};
    if (found == 0) {
        uint64_t next = memory_next_present(memory, address, end);
        if (next == UINT64_MAX) return -1;
        source->header.type = MESSAGE_GAP;
        source->header.length = next - address;
        source->absent_pages += source->header.length / KRG_PAGE_BYTES;
        link_queue_bulk(link, &source->header, sizeof source->header);
    } else {
        source->header.index = window_allocate(&source->window, pages);
        source->header.length = (uint64_t)pages * KRG_PAGE_BYTES;
        source->queued_bytes += source->header.length;
        if (!read_present(memory, &source->window, source->header.index, address, present, pages)) return -1;
        queue_chunk(source, link, source->header.index, present, pages);
    }
    source->served_bytes += source->header.length;
    source->cursor = address + source->header.length;
    ranges_remove(&memory->requested, address, source->cursor);
    source->last_ms = now_ms();
    return 1;
}

/*
 * Queues a chunk that starts at the next page for which a thread is waiting. Until the target has requested
 * its missing ranges, the chunk is only the faulted page. Afterwards, a page that is no longer in `requested`
 * has already been sent, and is skipped.
 */
static int fill_urgent(struct source *source, struct link *link) {
    while (has_urgent_work(source)) {
        struct urgent urgent = source->urgent[source->urgent_first];
        struct memory *memory = source_memory(source, urgent.image_pid);
        source->urgent_first = (source->urgent_first + 1) % MAX_URGENT;
        source->urgent_count--;
        const struct range *range = ranges_find(&memory->requested, urgent.address);
        if (range == NULL && memory->has_requests) continue;
        source->current = (int)(memory - source->memories);
        uint64_t end = range != NULL ? range->end : urgent.address + KRG_PAGE_BYTES;
        return queue_pages(source, link, memory, urgent.address, end, URGENT_PAGES);
    }
    return 0;
}

int source_fill(struct source *source, struct link *link) {
    int result = fill_urgent(source, link);
    if (result != 0 || !has_send_window(source)) return result;
    for (int visited = 0; visited < source->count;
         visited++, source->current = (source->current + 1) % source->count, source->cursor = 0) {
        struct memory *memory = &source->memories[source->current];
        if (memory->mem_fd < 0 || memory->requested.count == 0) continue;
        size_t index = ranges_first_after(&memory->requested, source->cursor);
        if (index == memory->requested.count) index = 0;
        const struct range *range = &memory->requested.items[index];
        uint64_t from =
            range->start > source->cursor || source->cursor >= range->end ? range->start : source->cursor;
        return queue_pages(source, link, memory, from, range->end,
                           had_recent_fault(source) ? URGENT_PAGES : CHUNK_PAGES);
    }
    return 0;
}
