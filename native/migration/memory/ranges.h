/*
 * A set of sorted, disjoint address ranges, used by krg-pages and krg-precopy to track the memory of a
 * migrating process. Each range also records its address on the source node, so that the set can follow
 * mremap, munmap and madvise calls that the restored process makes while pages are still being transferred.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct range {
    uint64_t start, end; /* current addresses; `end` is exclusive */
    uint64_t source;     /* the address of `start` when the process was frozen */
};

struct ranges {
    struct range *items;
    size_t count, capacity;
    uint64_t bytes;
    bool remapped; /* some range has moved from its source address */
};

/*
 * Adds [start, end), with source addresses equal to the current addresses. Parts that are already in the set
 * stay unchanged. Each hole that is filled can take linear time, so use ranges_union() for a peer's ranges.
 */
void ranges_add(struct ranges *ranges, uint64_t start, uint64_t end);

/* Adds [start, end), which must lie after all existing ranges, with the source address `source`. */
void ranges_append(struct ranges *ranges, uint64_t start, uint64_t end, uint64_t source);

/* Adds all addresses of `other_set`, in a single pass. Neither set may contain remapped ranges. */
void ranges_union(struct ranges *ranges, const struct ranges *other_set);
/*
 * Keeps only the addresses that are also in `other_set`, in a single pass. Neither set may contain remapped
 * ranges.
 */
void ranges_intersect(struct ranges *ranges, const struct ranges *other_set);

/* Removes [start, end) from the set. */
void ranges_remove(struct ranges *ranges, uint64_t start, uint64_t end);

/* Applies an mremap: the ranges in [from, from + length) move to `to` and keep their source addresses. */
void ranges_move(struct ranges *ranges, uint64_t from, uint64_t to, uint64_t length);

/* Returns the range that contains `address`, or NULL. */
const struct range *ranges_find(const struct ranges *ranges, uint64_t address);

/* Returns the index of the first range that ends after `address`, or `count` if no range does. */
size_t ranges_first_after(const struct ranges *ranges, uint64_t address);

/*
 * Finds the first part of the set whose source addresses lie in [source, source + length), and stores that
 * part's current and source addresses in `piece`. Returns false if no such part exists.
 */
bool ranges_find_by_source(const struct ranges *ranges, uint64_t source, uint64_t length,
                           struct range *piece);

/*
 * Removes all parts whose source addresses lie in [source, source + length), in linear time. Returns the
 * smallest span of current addresses that contains those parts, which is empty if nothing was removed.
 */
struct range ranges_remove_by_source(struct ranges *ranges, uint64_t source, uint64_t length);

void ranges_copy(struct ranges *to, const struct ranges *from);
void ranges_clear(struct ranges *ranges);
