/* One address space whose memory is still on its way: what it misses, and which of its threads wait. */
#pragma once
#include "lib/ranges.h"

#include <stdbool.h>
#include <stdint.h>

enum { MAX_PENDING_FAULTS = 1024 };

struct space {
    uint32_t image_pid; /* whose memory it is made of; a forked child's is its parent's */
    int uffd;           /* -1: not here yet */
    bool exited;        /* the process has ended or become another program */
    struct ranges missing;
    uint64_t pending_faults[MAX_PENDING_FAULTS]; /* pages whose fault is not answered yet */
    int pending_count;
};

struct spaces {
    struct space **items;
    int count;
    int removed_count; /* how many have been forgotten */
    uint64_t faults, filled_bytes, unplaced_pages;
};

/* A new one, which belongs to `member`. */
struct space *spaces_add(struct spaces *spaces, uint32_t image_pid);

/* The one that CRIU's task of this PID will have. */
struct space *spaces_find_or_add(struct spaces *spaces, uint32_t image_pid);

uint64_t spaces_missing_bytes(const struct spaces *spaces);

/* Whether any of `member` still misses the page that is at `source` there. */
bool spaces_is_missing(const struct spaces *spaces, uint32_t image_pid, uint64_t source);

/* The process is no more: forgets what it missed. */
void space_mark_exited(struct space *space);

/* Frees those whose process is no more: a program may fork many times. */
void spaces_remove_exited(struct spaces *spaces);

/* Closes every descriptor, which lets the kernel fill what is absent from now on. */
void spaces_release(struct spaces *spaces);

/* What the kernel says about an address space: faults, and what the program does to its own memory. */

/* Reads what there is: faults join the waiting ones, other events take effect at once; fork may add a
 * space. */
void space_read_events(struct spaces *spaces, struct space *space);

/* Whether the process is still there; ends the space if not. */
void space_check_alive(struct space *space);

/* Lets threads that wait for a page of the range look again. */
void space_wake(const struct space *space, uint64_t start, uint64_t length);

/* Puts pages into address spaces where they are still missing. */

/* Puts `length` bytes that were at `source` in `member` wherever they are missing. False with failure(). */
bool install_pages(struct spaces *spaces, uint32_t image_pid, uint64_t source, const unsigned char *bytes,
                   uint64_t length);

/* The same for pages that are absent at the source: nothing is put there, and a thread that waits gets a
 * zero page. */
void mark_absent(struct spaces *spaces, uint32_t image_pid, uint64_t source, uint64_t length);

/* Puts a zero page to a page that is not missing. False: the kernel wants its events read first. */
bool install_zero_page(struct space *space, uint64_t page);
