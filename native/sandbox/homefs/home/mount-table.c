/* Reads the mount table of the homefs file server's mount namespace on the home node. */
#include "sandbox/homefs/home/mount-table.h"

#include "base/system/errors.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { CHUNK_BYTES = 1 << 16 };

int open_mount_table(void) {
    return open("self/mountinfo", O_RDONLY | O_CLOEXEC);
}

static void *resize(void *memory, size_t size) {
    return realloc(memory, size) ?: (die(EXIT_REFUSED, "out of memory"), NULL);
}

static char *read_all(int fd) {
    char *text = NULL;
    size_t size = 0;
    lseek(fd, 0, SEEK_SET);
    for (ssize_t count = 1; count > 0; size += count > 0 ? (size_t)count : 0) {
        text = resize(text, size + CHUNK_BYTES + 1);
        count = read(fd, text + size, CHUNK_BYTES);
    }
    text[size] = '\0';
    return text;
}

static int by_id(const void *left, const void *right) {
    unsigned first = ((const struct mount_line *)left)->id, second = ((const struct mount_line *)right)->id;
    return first < second ? -1 : first > second;
}

struct mount_table read_mount_table(int fd) {
    struct mount_table table = {.text = read_all(fd)};
    size_t capacity = 1;
    char *rest = NULL;
    for (const char *at = table.text; (at = strchr(at, '\n')) != NULL; at++) capacity++;
    table.lines = resize(NULL, capacity * sizeof *table.lines);
    for (char *text = strtok_r(table.text, "\n", &rest); text != NULL; text = strtok_r(NULL, "\n", &rest)) {
        struct mount_line *line = &table.lines[table.count];
        int start = 0, end = 0;
        sscanf(text, "%u %u %n%*[^ ] %*[^ ] %*[^ ]%n", &line->id, &line->parent, &start, &end);
        if (end == 0) continue;
        unsigned major = 0, minor = 0;
        sscanf(text + start, "%u:%u", &major, &minor);
        line->device = makedev(major, minor);
        line->has_subvolumes = strstr(text + end, " - btrfs ") != NULL;
        text[end] = '\0';
        line->place = text + start;
        table.count++;
    }
    qsort(table.lines, table.count, sizeof *table.lines, by_id);
    return table;
}

void free_mount_table(struct mount_table *table) {
    free(table->text);
    free(table->lines);
}

const struct mount_line *find_mount(const struct mount_table *table, unsigned id) {
    return bsearch(&(struct mount_line){.id = id}, table->lines, table->count, sizeof *table->lines, by_id);
}

const char *mount_point_of(const struct mount_line *line) {
    return strrchr(line->place, ' ') + 1;
}

bool is_shield(const struct mount_table *table, const struct mount_line *line) {
    const struct mount_line *parent = find_mount(table, line->parent);
    return parent != NULL && strcmp(parent->place, line->place) == 0;
}
