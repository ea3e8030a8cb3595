/*
 * A set of sorted, disjoint address ranges, used by krg-pages and krg-precopy to track the memory of a
 * migrating process. Each range also records its address on the source node, so that the set can follow
 * mremap, munmap and madvise calls that the restored process makes while pages are still being transferred.
 */
#include "migration/memory/ranges.h"

#include "base/io/byte-queue.h"

#include <stdlib.h>
#include <string.h>

size_t ranges_first_after(const struct ranges *ranges, uint64_t address) {
    size_t low = 0, high = ranges->count;
    if (high > 0 && ranges->items[high - 1].end <= address) return high; /* makes appending cheap */
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (ranges->items[middle].end <= address) low = middle + 1;
        else high = middle;
    }
    return low;
}

const struct range *ranges_find(const struct ranges *ranges, uint64_t address) {
    size_t index = ranges_first_after(ranges, address);
    return index < ranges->count && ranges->items[index].start <= address ? &ranges->items[index] : NULL;
}

static void insert(struct ranges *ranges, size_t index, struct range range) {
    if (ranges->count == ranges->capacity) {
        ranges->capacity = ranges->capacity == 0 ? 16 : ranges->capacity * 2;
        ranges->items = realloc(ranges->items, ranges->capacity * sizeof *ranges->items);
        if (ranges->items == NULL) kill_self();
    }
    memmove(ranges->items + index + 1, ranges->items + index,
            (ranges->count - index) * sizeof *ranges->items);
    ranges->items[index] = range;
    ranges->count++;
}

static void erase(struct ranges *ranges, size_t index, size_t count) {
    if (count == 0) return; /* an empty set has no array, and memmove(3) must not be given NULL */
    memmove(ranges->items + index, ranges->items + index + count,
            (ranges->count - index - count) * sizeof *ranges->items);
    ranges->count -= count;
}

/* Splits the range that contains `address`, so that no range crosses that address. */
static void split(struct ranges *ranges, uint64_t address) {
    size_t index = ranges_first_after(ranges, address);
    if (index == ranges->count || ranges->items[index].start >= address) return;
    struct range *first = &ranges->items[index];
    struct range second = {address, first->end, first->source + (address - first->start)};
    first->end = address;
    insert(ranges, index + 1, second);
}

void ranges_remove(struct ranges *ranges, uint64_t start, uint64_t end) {
    if (start >= end) return;
    split(ranges, start);
    split(ranges, end);
    size_t first = ranges_first_after(ranges, start), last = first;
    for (; last < ranges->count && ranges->items[last].end <= end; last++)
        ranges->bytes -= ranges->items[last].end - ranges->items[last].start;
    erase(ranges, first, last - first);
}

/* Merges the range at `index` with each neighbor that is contiguous in both current and source addresses. */
static void merge_neighbors(struct ranges *ranges, size_t index) {
    for (size_t left = index > 0 ? index - 1 : 0; left <= index && left + 1 < ranges->count;) {
        struct range *a = &ranges->items[left], *b = a + 1;
        if (a->end == b->start && a->source + (a->end - a->start) == b->source) {
            a->end = b->end;
            erase(ranges, left + 1, 1);
            if (index > left) index--;
        } else {
            left++;
        }
    }
}

static void insert_and_merge(struct ranges *ranges, struct range range) {
    size_t index = ranges_first_after(ranges, range.start);
    insert(ranges, index, range);
    ranges->bytes += range.end - range.start;
    merge_neighbors(ranges, index);
}

void ranges_add(struct ranges *ranges, uint64_t start, uint64_t end) {
    for (uint64_t at = start; at < end;) {
        size_t index = ranges_first_after(ranges, at);
        uint64_t next = index < ranges->count ? ranges->items[index].start : end;
        uint64_t covered_end = index < ranges->count ? ranges->items[index].end : end;
        uint64_t until = next < end ? next : end;
        if (at < until) insert_and_merge(ranges, (struct range){at, until, at});
        at = covered_end > until ? covered_end : until;
    }
}

void ranges_append(struct ranges *ranges, uint64_t start, uint64_t end, uint64_t source) {
    insert_and_merge(ranges, (struct range){start, end, source});
}

void ranges_union(struct ranges *ranges, const struct ranges *other_set) {
    if (other_set->count == 0) return;
    /* The ranges before `other_set` stay in place, so that ascending additions are cheap. */
    const size_t kept_count = ranges_first_after(ranges, other_set->items[0].start);
    struct ranges tail = {0};
    for (size_t i = kept_count; i < ranges->count; i++)
        ranges_append(&tail, ranges->items[i].start, ranges->items[i].end, ranges->items[i].start);
    ranges->count = kept_count;
    ranges->bytes -= tail.bytes;
    uint64_t covered_end = 0;
    for (size_t i = 0, j = 0; i < tail.count || j < other_set->count;) {
        bool first =
            j == other_set->count || (i < tail.count && tail.items[i].start < other_set->items[j].start);
        const struct range *next = first ? &tail.items[i++] : &other_set->items[j++];
        uint64_t start = next->start > covered_end ? next->start : covered_end;
        if (start >= next->end) continue;
        ranges_append(ranges, start, next->end, start);
        covered_end = next->end;
    }
    ranges_clear(&tail);
}

void ranges_intersect(struct ranges *ranges, const struct ranges *other_set) {
    struct ranges result = {0};
    for (size_t i = 0, j = 0; i < ranges->count && j < other_set->count;) {
        const struct range *a = &ranges->items[i], *b = &other_set->items[j];
        uint64_t start = a->start > b->start ? a->start : b->start;
        uint64_t end = a->end < b->end ? a->end : b->end;
        if (start < end) ranges_append(&result, start, end, start);
        if (a->end <= end) i++;
        if (b->end <= end) j++;
    }
    ranges_clear(ranges);
    *ranges = result;
}

void ranges_move(struct ranges *ranges, uint64_t from, uint64_t to, uint64_t length) {
    split(ranges, from);
    split(ranges, from + length);
    size_t first = ranges_first_after(ranges, from), last = first;
    while (last < ranges->count && ranges->items[last].end <= from + length) last++;
    size_t count = last - first;
    struct range *moving = malloc((count + 1) * sizeof *moving);
    if (moving == NULL) kill_self();
    if (count > 0) memcpy(moving, ranges->items + first, count * sizeof *moving);
    ranges_remove(ranges, from, from + length);
    ranges_remove(ranges, to, to + length);
    for (size_t i = 0; i < count; i++)
        insert_and_merge(
            ranges, (struct range){moving[i].start - from + to, moving[i].end - from + to, moving[i].source});
    if (count > 0) ranges->remapped = true;
    free(moving);
}

/*
 * Stores in `piece` the part of `range` whose source addresses lie in [source, source + length). Returns
 * false if that part is empty.
 */
static bool intersect_source(const struct range *range, uint64_t source, uint64_t length,
                             struct range *piece) {
    uint64_t source_end = range->source + (range->end - range->start);
    uint64_t low = range->source > source ? range->source : source;
    uint64_t high = source_end < source + length ? source_end : source + length;
    if (low >= high) return false;
    *piece = (struct range){range->start + (low - range->source), range->start + (high - range->source), low};
    return true;
}

bool ranges_find_by_source(const struct ranges *ranges, uint64_t source, uint64_t length,
                           struct range *piece) {
    if (!ranges->remapped) { /* without remapping, the ranges are also sorted by source */
        size_t index = ranges_first_after(ranges, source);
        return index < ranges->count && intersect_source(&ranges->items[index], source, length, piece);
    }
    for (size_t i = 0; i < ranges->count; i++)
        if (intersect_source(&ranges->items[i], source, length, piece)) return true;
    return false;
}

static void split_by_source(struct ranges *ranges, uint64_t source) {
    struct range piece;
    if (ranges_find_by_source(ranges, source, 1, &piece)) split(ranges, piece.start);
}

struct range ranges_remove_by_source(struct ranges *ranges, uint64_t source, uint64_t length) {
    struct range span = {0}, piece;
    if (!ranges_find_by_source(ranges, source, length, &span)) return span;
    if (!ranges->remapped) { /* the parts are adjacent in the array, so one memmove removes them */
        const size_t last = ranges_first_after(ranges, source + length - 1);
        const bool ends_inside = last < ranges->count && ranges->items[last].start < source + length;
        span.end = ends_inside ? source + length : ranges->items[last - 1].end;
        ranges_remove(ranges, span.start, span.end);
        return span;
    }
    split_by_source(ranges, source);
    split_by_source(ranges, source + length);
    size_t kept_count = ranges_first_after(ranges, span.start);
    for (size_t i = kept_count; i < ranges->count; i++) {
        if (intersect_source(&ranges->items[i], source, length, &piece)) {
            ranges->bytes -= piece.end - piece.start;
            span.end = piece.end;
        } else {
            ranges->items[kept_count++] = ranges->items[i];
        }
    }
    ranges->count = kept_count;
    return span;
}

void ranges_copy(struct ranges *to, const struct ranges *from) {
    *to = *from;
    to->capacity = from->count;
    to->items = malloc((from->count + 1) * sizeof *to->items);
    if (to->items == NULL) kill_self();
    if (from->count > 0) memcpy(to->items, from->items, from->count * sizeof *to->items);
}

void ranges_clear(struct ranges *ranges) {
    free(ranges->items);
    *ranges = (struct ranges){0};
}
