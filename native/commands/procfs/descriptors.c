/*
 * Part of krg-procfs: indexes the descriptor list of a process. Another node chooses the length of the list,
 * so neither a directory entry nor a link may cost a scan of the list.
 */
#include "commands/procfs/procfs.h"

#include "base/files/text-files.h"

#include <stdlib.h>
#include <string.h>

enum { MIN_LINE_BYTES = sizeof "0\t\n" - 1 };

bool parse_descriptors(struct descriptor_list *list, const void *bytes, size_t size) {
    free(list->text);
    free(list->items);
    *list = (struct descriptor_list){.text = strndup(size == 0 ? "" : bytes, size),
                                     .items = malloc((size / MIN_LINE_BYTES + 1) * sizeof *list->items)};
    if (list->text == NULL || list->items == NULL) return false;
    long number = -1;
    for (char *rest = list->text, *target; (target = strsep(&rest, "\n")) != NULL;) {
        const char *name = strsep(&target, "\t");
        long next;
        if (target == NULL || !parse_number(name, number + 1, VIEW_PID_LIMIT - 1, &next)) continue;
        number = next;
        list->items[list->count++] = (struct descriptor){(uint32_t)number, target};
    }
    return true;
}

const struct descriptor *first_descriptor_from(const struct descriptor_list *list, uint64_t number) {
    size_t low = 0, high = list->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (list->items[middle].number < number) low = middle + 1;
        else high = middle;
    }
    return low < list->count ? &list->items[low] : NULL;
}
