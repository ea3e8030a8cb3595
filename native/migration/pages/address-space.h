/*
 * Address spaces of restored processes whose memory is still arriving (post-copy). Part of `krg-pages fetch`,
 * on the target node of a migration.
 *
 * A "source" address is the address that a page had on the source node; mremap can move the page elsewhere
 * after the restore. `image_pid` is a process's PID in CRIU's images.
 */
#pragma once
#include "migration/memory/ranges.h"

#include <linux/userfaultfd.h>
#include <stdbool.h>
#include <stdint.h>

enum { MAX_PENDING_FAULTS = 1024, MAX_DEFERRED_EVENTS = 512 };

struct space {
    uint32_t image_pid; /* dumped process whose pages fill this space; inherited across fork */
    int uffd;           /* userfaultfd; -1: not received yet, or closed */
    bool exited;        /* the process has exited or called execve */
    struct ranges missing;
    uint64_t pending_faults[MAX_PENDING_FAULTS]; /* addresses of pages with unhandled faults */
    int pending_count;
    /* Events that `missing` does not reflect yet. While there are any, no page may be installed. */
    struct uffd_msg deferred[MAX_DEFERRED_EVENTS];
    int deferred_count;
};

struct spaces {
    struct space **items;
    int count;
    int removed_count; /* spaces freed by spaces_remove_exited() */
    uint64_t faults, filled_bytes, unplaced_pages;
};

/* Adds an empty address space whose pages come from the dumped process `image_pid`. */
struct space *spaces_add(struct spaces *spaces, uint32_t image_pid);

/*
 * Returns the address space of the process that CRIU restores as `image_pid`, adding the space if necessary.
 */
struct space *spaces_find_or_add(struct spaces *spaces, uint32_t image_pid);

uint64_t spaces_missing_bytes(const struct spaces *spaces);

/* Returns true if any address space of `image_pid` still lacks the page with the source address `source`. */
bool spaces_is_missing(const struct spaces *spaces, uint32_t image_pid, uint64_t source);

/* Marks the process as gone, discards its missing ranges and closes its userfaultfd. */
void space_mark_exited(struct space *space);

/* Frees the spaces of exited processes, which would accumulate if a program forks many times. */
void spaces_remove_exited(struct spaces *spaces);

/* Closes every userfaultfd. From then on, the kernel fills absent pages with zeros. */
void spaces_release(struct spaces *spaces);

/* ---- userfaultfd events: page faults, and changes that the process makes to its mappings ---- */

/*
 * Reads the queued events. Page faults are added to `pending_faults`, and other events take effect
 * immediately, unless they are deferred behind an mremap. A fork adds a new space to `spaces`.
 */
void space_read_events(struct spaces *spaces, struct space *space);

/*
 * Applies the deferred events if no change of the mappings is in progress, and calls space_mark_exited() if
 * the address space no longer exists.
 */
void space_check_state(struct spaces *spaces, struct space *space);

/* Wakes the threads that wait for a page in the range, so that they repeat their access. */
void space_wake(const struct space *space, uint64_t start, uint64_t length);

/* ---- installing pages ---- */

/*
 * Installs `length` bytes from the source address `source` in every address space of `image_pid` that still
 * lacks them. Returns false on error, with the reason in failure().
 */
bool install_pages(struct spaces *spaces, uint32_t image_pid, uint64_t source, const unsigned char *bytes,
                   uint64_t length);

/*
 * Records that a range has no contents on the source node. No pages are installed; a waiting thread is woken
 * and gets a zero page on its next fault.
 */
void mark_absent(struct spaces *spaces, uint32_t image_pid, uint64_t source, uint64_t length);

/*
 * Resolves a fault on a page that is not expected from the source, by mapping a zero page. Returns false if
 * pending userfaultfd events must be read before a retry.
 */
bool install_zero_page(struct space *space, uint64_t page);
