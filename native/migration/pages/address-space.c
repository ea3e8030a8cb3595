/*
 * Address spaces of restored processes whose memory is still arriving (post-copy). Part of `krg-pages fetch`,
 * on the target node of a migration. For each address space, this module tracks the missing ranges and the
 * pending page faults, follows fork, mremap, munmap and madvise through userfaultfd events, and installs the
 * pages that arrive from the source node.
 */
#include "migration/pages/address-space.h"

#include "base/io/byte-queue.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "migration/memory/page-flags.h"

#include <errno.h>
#include <linux/userfaultfd.h>
#include <poll.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

struct space *spaces_add(struct spaces *spaces, uint32_t image_pid) {
    struct space *space = calloc(1, sizeof *space);
    spaces->items = realloc(spaces->items, (size_t)(spaces->count + 1) * sizeof(struct space *));
    if (space == NULL || spaces->items == NULL) kill_self();
    space->image_pid = image_pid;
    space->uffd = -1;
    spaces->items[spaces->count++] = space;
    return space;
}

struct space *spaces_find_or_add(struct spaces *spaces, uint32_t image_pid) {
    for (int i = 0; i < spaces->count; i++)
        if (spaces->items[i]->image_pid == image_pid) return spaces->items[i];
    return spaces_add(spaces, image_pid);
}

uint64_t spaces_missing_bytes(const struct spaces *spaces) {
    uint64_t bytes = 0;
    for (int i = 0; i < spaces->count; i++) bytes += spaces->items[i]->missing.bytes;
    return bytes;
}

bool spaces_is_missing(const struct spaces *spaces, uint32_t image_pid, uint64_t source) {
    struct range piece;
    for (int i = 0; i < spaces->count; i++)
        if (spaces->items[i]->image_pid == image_pid &&
            ranges_find_by_source(&spaces->items[i]->missing, source, 1, &piece))
            return true;
    return false;
}

void space_mark_exited(struct space *space) {
    space->exited = true;
    space->pending_count = 0;
    ranges_clear(&space->missing);
    if (space->uffd >= 0) close(space->uffd);
    space->uffd = -1;
}

void spaces_remove_exited(struct spaces *spaces) {
    int live_count = 0;
    for (int i = 0; i < spaces->count; i++) {
        if (spaces->items[i]->exited) free(spaces->items[i]);
        else spaces->items[live_count++] = spaces->items[i];
    }
    spaces->removed_count += spaces->count - live_count;
    spaces->count = live_count;
}

/*
 * Lets this process run on any CPU. While the kernel releases a userfaultfd, a thread that faults in that
 * address space retries immediately. On a kernel without preemption that thread keeps its CPU, so the release
 * may have to finish on another CPU.
 */
static void clear_cpu_affinity(void) {
    cpu_set_t all;
    memset(&all, 0xff, sizeof all);
    sched_setaffinity(0, sizeof all, &all); /* the kernel limits the mask to the permitted CPUs */
}

void spaces_release(struct spaces *spaces) {
    clear_cpu_affinity();
    for (int i = 0; i < spaces->count; i++) {
        if (spaces->items[i]->uffd >= 0) close(spaces->items[i]->uffd);
        spaces->items[i]->uffd = -1;
    }
}

/* ---- userfaultfd events: page faults, and changes that the process makes to its mappings ---- */

/*
 * An address at the very end of user space that is never registered with a userfaultfd, so the probe in
 * space_check_state() changes no memory.
 */
static const uint64_t PROBE_ADDRESS = 0x7fffffffe000;

enum { UFFD_BATCH = 32 };
/* These replace the type of a deferred event that needs no further handling. */
enum { APPLIED_EVENT = 0, DISCARDED_UNMAP = 1 };

void space_wake(const struct space *space, uint64_t start, uint64_t length) {
    struct uffdio_range range = {.start = start, .len = length};
    /* Errors are harmless: either no thread is waiting in the range, or the process has exited. */
    if (space->uffd >= 0 && ioctl(space->uffd, UFFDIO_WAKE, &range) != 0) return;
}

static void handle_fault(struct spaces *spaces, struct space *space, uint64_t address) {
    uint64_t page = address & ~(KRG_PAGE_BYTES - 1);
    spaces->faults++;
    for (int i = 0; i < space->pending_count; i++)
        if (space->pending_faults[i] == page) return;
    /* If the table is full, wake the thread, which then faults again. */
    if (space->pending_count == MAX_PENDING_FAULTS) space_wake(space, page, KRG_PAGE_BYTES);
    else space->pending_faults[space->pending_count++] = page;
}

/* A forked child lacks the same pages that its parent lacked at the time of the fork. */
static void handle_fork(struct spaces *spaces, const struct space *parent, int uffd) {
    struct space *child = spaces_add(spaces, parent->image_pid);
    child->uffd = uffd;
    ranges_copy(&child->missing, &parent->missing);
}

/*
 * Handles munmap and madvise. Threads that wait in the range are woken to repeat their access, whose result
 * may now be different.
 */
static void handle_removal(struct space *space, uint64_t start, uint64_t end) {
    ranges_remove(&space->missing, start, end);
    space_wake(space, start, end - start);
}

/*
 * The kernel queues an event after it has changed the mappings and released their lock, so the events of
 * different threads can arrive in the wrong order. The order matters when mremap moves a mapping into a hole
 * that another thread has just made: a late event about the hole would hit the moved ranges. A REMAP event
 * and all later events are therefore deferred until no change is in progress, and are then applied in the
 * order that apply_remap() infers. The delay costs nothing, because the kernel accepts no pages until then.
 */

/* Returns true if the event is an UNMAP or a REMAP that takes a mapping away from a part of [start, end). */
static bool vacates(const struct uffd_msg *event, uint64_t start, uint64_t end) {
    if (event->event == UFFD_EVENT_UNMAP)
        return event->arg.remove.start < end && start < event->arg.remove.end;
    return event->event == UFFD_EVENT_REMAP && event->arg.remap.from < end &&
           start < event->arg.remap.from + event->arg.remap.len;
}

/* Returns true if the event vacates an address in [start, end) whose page is missing. */
static bool vacates_missing(const struct space *space, const struct uffd_msg *event, uint64_t start,
                            uint64_t end) {
    if (!vacates(event, start, end)) return false;
    bool is_unmap = event->event == UFFD_EVENT_UNMAP;
    uint64_t from = is_unmap ? event->arg.remove.start : event->arg.remap.from;
    size_t index = ranges_first_after(&space->missing, from > start ? from : start);
    return index < space->missing.count && space->missing.items[index].start < end &&
           vacates(event, space->missing.items[index].start, space->missing.items[index].end);
}

/*
 * A moving mremap ends with an UNMAP event for its source, which may belong to another mapping by then.
 * Discards that event. Two calls with the same source have equal events, so the function returns the index of
 * the earliest event that can be the call's own. Returns `index` if there is none, as with MREMAP_DONTUNMAP.
 */
static int discard_final_unmap(struct space *space, int index, uint64_t start, uint64_t end) {
    int earliest = index;
    for (int i = index + 1; i < space->deferred_count; i++) {
        struct uffd_msg *event = &space->deferred[i];
        bool is_unmap = event->event == UFFD_EVENT_UNMAP || event->event == DISCARDED_UNMAP;
        if (!is_unmap || event->arg.remove.start != start || event->arg.remove.end != end) continue;
        if (earliest == index) earliest = i;
        if (event->event == DISCARDED_UNMAP) continue;
        event->event = DISCARDED_UNMAP;
        break;
    }
    return earliest;
}

static void apply_deferred(struct spaces *spaces, struct space *space, int index);

/*
 * Applies a REMAP event, after the events that it has overtaken. An event that vacates the destination is
 * older than the REMAP in two cases: the event arrived before the mremap call had returned the new address,
 * or the destination still has the missing ranges of its previous mapping.
 */
static void apply_remap(struct spaces *spaces, struct space *space, int index, const struct uffd_msg *event) {
    uint64_t from = event->arg.remap.from, to = event->arg.remap.to, length = event->arg.remap.len;
    int returned = discard_final_unmap(space, index, from, from + length);
    for (int i = 0; i < space->deferred_count; i++) {
        const struct uffd_msg *other = &space->deferred[i];
        if (i < returned ? vacates(other, to, to + length) : vacates_missing(space, other, to, to + length))
            apply_deferred(spaces, space, i);
    }
    ranges_move(&space->missing, from, to, length);
    space_wake(space, from, length);
}

static void apply_deferred(struct spaces *spaces, struct space *space, int index) {
    const struct uffd_msg event = space->deferred[index];
    space->deferred[index].event = APPLIED_EVENT;
    switch (event.event) {
    case UFFD_EVENT_FORK: handle_fork(spaces, space, (int)event.arg.fork.ufd); break;
    case UFFD_EVENT_REMAP: apply_remap(spaces, space, index, &event); break;
    case UFFD_EVENT_REMOVE:
    case UFFD_EVENT_UNMAP: handle_removal(space, event.arg.remove.start, event.arg.remove.end); break;
    default: break;
    }
}

static void apply_oldest(struct spaces *spaces, struct space *space, int count) {
    for (int i = 0; i < count; i++) apply_deferred(spaces, space, i);
    space->deferred_count -= count;
    memmove(space->deferred, space->deferred + count,
            (size_t)space->deferred_count * sizeof *space->deferred);
}

static void handle_uffd_event(struct spaces *spaces, struct space *space, const struct uffd_msg *message) {
    if (message->event == UFFD_EVENT_PAGEFAULT)
        return handle_fault(spaces, space, message->arg.pagefault.address);
    if (space->deferred_count == MAX_DEFERRED_EVENTS) apply_oldest(spaces, space, MAX_DEFERRED_EVENTS / 2);
    space->deferred[space->deferred_count++] = *message;
    if (space->deferred_count == 1 && message->event != UFFD_EVENT_REMAP) apply_oldest(spaces, space, 1);
}

void space_check_state(struct spaces *spaces, struct space *space) {
    struct uffdio_zeropage probe = {.range = {.start = PROBE_ADDRESS, .len = KRG_PAGE_BYTES}};
    if (space->uffd < 0) return;
    int error = ioctl(space->uffd, UFFDIO_ZEROPAGE, &probe) == 0 ? 0 : errno;
    if (error == EAGAIN) return; /* some call that changes the mappings has not delivered all its events */
    apply_oldest(spaces, space, space->deferred_count);
    if (error == ESRCH) space_mark_exited(space);
}

void space_read_events(struct spaces *spaces, struct space *space) {
    enum { MAX_READS = 64 }; /* the threads beyond MAX_PENDING_FAULTS fault again and again */
    struct uffd_msg messages[UFFD_BATCH];
    /* Check first too, because the threads that the last read has released have had time to finish. */
    if (space->deferred_count > 0) space_check_state(spaces, space);
    for (int reads = 0; reads < MAX_READS && space->uffd >= 0; reads++) {
        ssize_t count = read(space->uffd, messages, sizeof messages);
        if (count <= 0) break;
        int message_count = (int)((size_t)count / sizeof *messages);
        for (int i = 0; i < message_count; i++) handle_uffd_event(spaces, space, &messages[i]);
        if (message_count < UFFD_BATCH) break;
    }
    if (space->deferred_count > 0) space_check_state(spaces, space);
}

/* ---- installing pages ---- */

/*
 * While a process changes its mappings, UFFDIO_COPY fails with EAGAIN and is retried. This much time without
 * progress is a fatal error.
 */
static const long long FILL_TIMEOUT_MS = 30000;

/*
 * Copies `bytes` into the range with UFFDIO_COPY. Returns the number of leading bytes that were installed, or
 * 0 with errno.
 */
static uint64_t copy(const struct space *space, const struct range *piece, const unsigned char *bytes) {
    struct uffdio_copy copy = {
        .dst = piece->start, .src = (uintptr_t)bytes, .len = piece->end - piece->start};
    errno = space->deferred_count > 0 ? EAGAIN : 0; /* the addresses in `missing` may be out of date */
    if (errno != 0) return 0;
    if (ioctl(space->uffd, UFFDIO_COPY, &copy) == 0) return copy.len;
    if (copy.copy > 0) return (uint64_t)copy.copy;
    return 0;
}

static void resolve_range(struct spaces *spaces, struct space *space, const struct range *piece,
                          uint64_t length, bool filled) {
    ranges_remove(&space->missing, piece->start, piece->start + length);
    if (filled) spaces->filled_bytes += length;
    else space_wake(space, piece->start, length);
}

/*
 * Makes one attempt to fill `piece`, which may make partial or no progress. Returns false on a fatal error,
 * with the reason in failure().
 */
static bool fill_piece(struct spaces *spaces, struct space *space, const struct range *piece,
                       const unsigned char *bytes) {
    struct range first = {piece->start, piece->start + KRG_PAGE_BYTES, piece->source};
    uint64_t done = copy(space, piece, bytes);
    /*
     * A piece may span several mappings, but the kernel fills only one mapping per call. Retry with the first
     * page alone.
     */
    if (done == 0 && errno == ENOENT && piece->end > first.end) done = copy(space, &first, bytes);
    if (done > 0) {
        resolve_range(spaces, space, piece, done, true);
        return true;
    }
    switch (errno) {
    case EAGAIN: /* the process is changing its mappings: read that event first */
        poll(&(struct pollfd){.fd = space->uffd, .events = POLLIN}, 1, 1);
        space_read_events(spaces, space);
        return true;
    case EEXIST: /* the page is already present */
        resolve_range(spaces, space, piece, KRG_PAGE_BYTES, false);
        return true;
    case ENOENT: /* the address is unmapped, or no longer registered */
        spaces->unplaced_pages++;
        resolve_range(spaces, space, piece, KRG_PAGE_BYTES, false);
        return true;
    case ESRCH: space_mark_exited(space); return true;
    default: return fail("cannot fill memory at %llx: %m", (unsigned long long)piece->start);
    }
}

bool install_pages(struct spaces *spaces, uint32_t image_pid, uint64_t source, const unsigned char *bytes,
                   uint64_t length) {
    struct range piece;
    long long stalled_since_ms = 0;
    /* The list can grow during the loop, if a process forks while it is being filled. */
    for (int i = 0; i < spaces->count; i++) {
        struct space *space = spaces->items[i];
        if (space->image_pid != image_pid || space->uffd < 0) continue;
        while (ranges_find_by_source(&space->missing, source, length, &piece)) {
            uint64_t missing_before = space->missing.bytes;
            if (!fill_piece(spaces, space, &piece, bytes + (piece.source - source))) return false;
            if (space->missing.bytes != missing_before) stalled_since_ms = 0;
            else if (stalled_since_ms == 0) stalled_since_ms = now_ms();
            else if (now_ms() - stalled_since_ms > FILL_TIMEOUT_MS)
                return fail("userfaultfd cannot fill the memory at %llx", (unsigned long long)piece.start);
        }
    }
    return true;
}

void mark_absent(struct spaces *spaces, uint32_t image_pid, uint64_t source, uint64_t length) {
    for (int i = 0; i < spaces->count; i++) {
        struct space *space = spaces->items[i];
        if (space->image_pid != image_pid) continue;
        /* A thread that waits for another page in the span faults again. */
        const struct range span = ranges_remove_by_source(&space->missing, source, length);
        if (span.start < span.end) space_wake(space, span.start, span.end - span.start);
    }
}

bool install_zero_page(struct space *space, uint64_t page) {
    struct uffdio_zeropage zero = {.range = {.start = page, .len = KRG_PAGE_BYTES}};
    if (ioctl(space->uffd, UFFDIO_ZEROPAGE, &zero) == 0) return true;
    if (errno == EAGAIN) return false;
    if (errno == ESRCH) space_mark_exited(space);
    else space_wake(space, page, KRG_PAGE_BYTES); /* page already present or unmapped: the thread retries */
    return true;
}
