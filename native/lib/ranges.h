/* Sorted, disjoint address ranges, each with the address it has at its source, and the surgery that
 * mremap, munmap and madvise ask for. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct range {
    uint64_t start, end; /* where it is now */
    uint64_t source;     /* where `start` was when the unit was frozen */
};

struct ranges {
    struct range *items;
    size_t count, capacity;
    uint64_t bytes;
    bool remapped; /* some range is not where it was */
};

/* Adds addresses that are their own source; what is there already stays. */
void ranges_add(struct ranges *ranges, uint64_t start, uint64_t end);

/* Adds addresses behind all others, which come from `source`. */
void ranges_append(struct ranges *ranges, uint64_t start, uint64_t end, uint64_t source);

/* Adds all of `others`, keeps what is in `others` as well: of addresses that are their own source, in one
 * pass. */
void ranges_union(struct ranges *ranges, const struct ranges *other_set);
void ranges_intersect(struct ranges *ranges, const struct ranges *other_set);

/* Takes addresses out. */
void ranges_remove(struct ranges *ranges, uint64_t start, uint64_t end);

/* mremap: what is in [from, from + length) is at `to` now. */
void ranges_move(struct ranges *ranges, uint64_t from, uint64_t to, uint64_t length);

/* The range that holds `address`, or NULL. */
const struct range *ranges_find(const struct ranges *ranges, uint64_t address);

/* Index of the first range that ends behind `address`. */
size_t ranges_first_after(const struct ranges *ranges, uint64_t address);

/* The first piece whose source lies in [source, source + length): sets where it is now and its length. */
bool ranges_find_by_source(const struct ranges *ranges, uint64_t source, uint64_t length,
                           struct range *piece);

void ranges_copy(struct ranges *to, const struct ranges *from);
void ranges_clear(struct ranges *ranges);
