/*
 * The `same-files` query of krg-user-files. Uses kcmp(2) to tell the agent which descriptors, across several
 * processes, refer to the same open file description.
 */
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"

#include <errno.h>
#include <linux/kcmp.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SAME = 0, LESS = 1 };

struct descriptor {
    long pid;
    unsigned long number;
    int index; /* position within the query's group */
    bool is_open;
};

static long compare_open_files(const struct descriptor *first, const struct descriptor *second) {
    long ordering = syscall(SYS_kcmp, first->pid, second->pid, KCMP_FILE, first->number, second->number);
    if (ordering < 0 && errno != ESRCH && errno != EBADF)
        die(EXIT_REFUSED, "cannot compare open files: %s", strerror(errno));
    return ordering;
}

/*
 * Sorts by the kernel's ordering of open files, because pairwise comparison takes minutes for tens of
 * thousands of descriptors. Descriptors that are gone, as in an exited process, sort last.
 */
static int compare_for_sort(const void *left, const void *right) {
    const struct descriptor *first = left, *second = right;
    long ordering = first->is_open && second->is_open ? compare_open_files(first, second) : SAME;
    if (first->is_open != second->is_open) return first->is_open ? -1 : 1;
    return ordering <= SAME ? first->index - second->index : ordering == LESS ? -1 : 1;
}

static void print_first_matches(struct descriptor *descriptors, int count) {
    int *first = calloc((size_t)count + 1, sizeof *first);
    if (first == NULL) die(EXIT_REFUSED, "out of memory for %d descriptors", count);
    for (int i = 0; i < count; i++)
        descriptors[i].is_open = compare_open_files(&descriptors[i], &descriptors[i]) == SAME;
    qsort(descriptors, (size_t)count, sizeof *descriptors, compare_for_sort);
    for (int i = 0; i < count; i++) {
        bool same = i > 0 && descriptors[i].is_open &&
                    compare_open_files(&descriptors[i - 1], &descriptors[i]) == SAME;
        first[descriptors[i].index] = same ? first[descriptors[i - 1].index] : descriptors[i].index;
    }
    print_result(CONTROL(first_matches, .n_indexes = (size_t)count, .indexes = first));
    free(first);
}

void query_same_files(const DescriptorGroups *query) {
    for (size_t group = 0; group < query->n_groups; group++) {
        DescriptorRef **refs = query->groups[group]->descriptors;
        int count = (int)query->groups[group]->n_descriptors;
        struct descriptor *descriptors = calloc((size_t)count + 1, sizeof *descriptors);
        if (descriptors == NULL) die(EXIT_REFUSED, "out of memory for %d descriptors", count);
        for (int i = 0; i < count; i++)
            descriptors[i] = (struct descriptor){
                .pid = refs[i]->outer_pid, .number = (unsigned long)refs[i]->fd, .index = i};
        print_first_matches(descriptors, count);
        free(descriptors);
    }
}
