/*
 * The `same-files` query of krg-user-files. Uses kcmp(2) to tell the agent which descriptors, across several
 * processes, refer to the same open file description.
 */
#include "lib/errors.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <linux/kcmp.h>
#include <stdbool.h>
#include <stdio.h>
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
    for (int i = 0; i < count; i++) printf(i == 0 ? "%d" : " %d", first[i]);
    free(first);
}

/*
 * Each argument is a group "PID FD PID FD ...". For every descriptor in a group, the reply gives the index of
 * the first descriptor with the same open file description.
 */
void query_same_files(void) {
    static struct descriptor *descriptors;
    static int capacity;
    for (const char *at; (at = next_arg()) != NULL; putchar('\0')) {
        int count = 0;
        for (int used;; at += used, count++) {
            if (count == capacity)
                descriptors =
                    realloc(descriptors, (size_t)(capacity = 2 * capacity + 64) * sizeof *descriptors);
            if (descriptors == NULL) die(EXIT_REFUSED, "out of memory for %d descriptors", capacity);
            descriptors[count] = (struct descriptor){.index = count};
            if (sscanf(at, "%ld %lu%n", &descriptors[count].pid, &descriptors[count].number, &used) != 2)
                break;
        }
        print_first_matches(descriptors, count);
    }
}
