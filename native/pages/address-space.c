/* One address space whose memory is still on its way: what it misses, and which of its threads wait. */
#include "pages/address-space.h"

#include "lib/byte-queue.h"
#include "lib/clock.h"
#include "lib/errors.h"
#include "lib/page-flags.h"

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

/* Until the kernel has let go of an address space, whoever touches memory there tries again at once and,
 * where the kernel preempts nobody, keeps its CPU: the rest may have to be done on another one. */
static void clear_cpu_affinity(void) {
    cpu_set_t all;
    memset(&all, 0xff, sizeof all);
    sched_setaffinity(0, sizeof all, &all); /* of those that this may use */
}

void spaces_release(struct spaces *spaces) {
    clear_cpu_affinity();
    for (int i = 0; i < spaces->count; i++) {
        if (spaces->items[i]->uffd >= 0) close(spaces->items[i]->uffd);
        spaces->items[i]->uffd = -1;
    }
}

/* What the kernel says about an address space: faults, and what the program does to its own memory. */

/* A place at the very end of user memory where nothing is ever registered. */
static const uint64_t PROBE_ADDRESS = 0x7fffffffe000;

enum { UFFD_BATCH = 32 };

void space_wake(const struct space *space, uint64_t start, uint64_t length) {
    struct uffdio_range range = {.start = start, .len = length};
    /* Nobody waits there, or the process is gone: both are fine. */
    if (space->uffd >= 0 && ioctl(space->uffd, UFFDIO_WAKE, &range) != 0) return;
}

void space_check_alive(struct space *space) {
    struct uffdio_zeropage probe = {.range = {.start = PROBE_ADDRESS, .len = KRG_PAGE_BYTES}};
    if (space->uffd >= 0 && ioctl(space->uffd, UFFDIO_ZEROPAGE, &probe) != 0 && errno == ESRCH)
        space_mark_exited(space);
}

static void handle_fault(struct spaces *spaces, struct space *space, uint64_t address) {
    uint64_t page = address & ~(KRG_PAGE_BYTES - 1);
    spaces->faults++;
    for (int i = 0; i < space->pending_count; i++)
        if (space->pending_faults[i] == page) return;
    /* With so many at once the thread asks again when its page is woken. */
    if (space->pending_count == MAX_PENDING_FAULTS) space_wake(space, page, KRG_PAGE_BYTES);
    else space->pending_faults[space->pending_count++] = page;
}

/* The child misses what the parent missed at that moment. */
static void handle_fork(struct spaces *spaces, const struct space *parent, int uffd) {
    struct space *child = spaces_add(spaces, parent->image_pid);
    child->uffd = uffd;
    ranges_copy(&child->missing, &parent->missing);
}

/* Threads that wait in a range whose meaning has changed look again, for their answer may be another one
 * now. */
static void handle_removal(struct space *space, uint64_t start, uint64_t end) {
    ranges_remove(&space->missing, start, end);
    space_wake(space, start, end - start);
}

static void handle_uffd_event(struct spaces *spaces, struct space *space, const struct uffd_msg *message) {
    switch (message->event) {
    case UFFD_EVENT_PAGEFAULT: handle_fault(spaces, space, message->arg.pagefault.address); break;
    case UFFD_EVENT_FORK: handle_fork(spaces, space, (int)message->arg.fork.ufd); break;
    case UFFD_EVENT_REMAP:
        ranges_move(&space->missing, message->arg.remap.from, message->arg.remap.to, message->arg.remap.len);
        space_wake(space, message->arg.remap.from, message->arg.remap.len);
        break;
    case UFFD_EVENT_REMOVE:
    case UFFD_EVENT_UNMAP: handle_removal(space, message->arg.remove.start, message->arg.remove.end); break;
    default: break;
    }
}

void space_read_events(struct spaces *spaces, struct space *space) {
    struct uffd_msg messages[UFFD_BATCH];
    while (space->uffd >= 0) {
        ssize_t count = read(space->uffd, messages, sizeof messages);
        if (count <= 0) return;
        int message_count = (int)((size_t)count / sizeof *messages);
        for (int i = 0; i < message_count; i++) handle_uffd_event(spaces, space, &messages[i]);
        if (message_count < UFFD_BATCH) return;
    }
}

/* Puts pages into address spaces where they are still missing. */

/* A program that changes its memory makes us wait for as long as its system call takes; so long none does. */
static const long long FILL_TIMEOUT_MS = 30000;

/* Tries to fill a piece. Returns the bytes at its beginning that are settled; 0 with errno. */
static uint64_t copy(const struct space *space, const struct range *piece, const unsigned char *bytes) {
    struct uffdio_copy copy = {
        .dst = piece->start, .src = (uintptr_t)bytes, .len = piece->end - piece->start};
    errno = 0;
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

/* One step of filling a piece. False with failure(). */
static bool fill_piece(struct spaces *spaces, struct space *space, const struct range *piece,
                       const unsigned char *bytes) {
    struct range first = {piece->start, piece->start + KRG_PAGE_BYTES, piece->source};
    uint64_t done = copy(space, piece, bytes);
    /* A piece may lie in several mappings, which the kernel wants one by one. */
    if (done == 0 && errno == ENOENT && piece->end > first.end) done = copy(space, &first, bytes);
    if (done > 0) {
        resolve_range(spaces, space, piece, done, true);
        return true;
    }
    switch (errno) {
    case EAGAIN: /* the program is changing its memory: first hear how */
        poll(&(struct pollfd){.fd = space->uffd, .events = POLLIN}, 1, 1);
        space_read_events(spaces, space);
        return true;
    case EEXIST: /* somebody has put a page there */
        resolve_range(spaces, space, piece, KRG_PAGE_BYTES, false);
        return true;
    case ENOENT: /* nothing is mapped there any more, or nothing of ours */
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
    /* Spaces may be added on the way: a child that was forked while its parent is being filled. */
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
    struct range piece;
    for (int i = 0; i < spaces->count; i++) {
        struct space *space = spaces->items[i];
        if (space->image_pid != image_pid) continue;
        while (ranges_find_by_source(&space->missing, source, length, &piece))
            resolve_range(spaces, space, &piece, piece.end - piece.start, false);
    }
}

bool install_zero_page(struct space *space, uint64_t page) {
    struct uffdio_zeropage zero = {.range = {.start = page, .len = KRG_PAGE_BYTES}};
    if (ioctl(space->uffd, UFFDIO_ZEROPAGE, &zero) == 0) return true;
    if (errno == EAGAIN) return false;
    if (errno == ESRCH) space_mark_exited(space);
    else space_wake(space, page, KRG_PAGE_BYTES); /* there is a page, or no mapping: the thread will see */
    return true;
}
