/*
 * Summarizes what an epoll or inotify descriptor watches, for the `descriptors` query. The descriptor's
 * fdinfo has one line per watch, and so can have any size. The agent gets only a summary of bounded size.
 */
#include "base/files/read-line.h"
#include "base/process/process-handle.h"
#include "migration/user-files/user-files.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { LINE_BYTES = 512 }; /* an inotify line ends with a file handle of up to 256 digits */

struct epoll_target {
    int number;
    uint64_t inode;
};

static FILE *open_info(const struct process_handle *process, const char *path) {
    int fd = openat(process->directory, path, O_RDONLY | O_CLOEXEC);
    FILE *info = fd < 0 ? NULL : fdopen(fd, "r");
    if (info == NULL && fd >= 0) close(fd);
    return info;
}

size_t list_watched_devices(const struct process_handle *process, const char *info_path, uint64_t *devices) {
    char line[LINE_BYTES];
    size_t count = 0;
    FILE *info = open_info(process, info_path);
    if (info == NULL) return 0;
    while (count < MAX_WATCHED && read_line(line, sizeof line, info)) {
        if (sscanf(line, "inotify wd:%*x ino:%*x sdev:%" SCNx64, &devices[count]) != 1) continue;
        size_t first = 0;
        while (devices[first] != devices[count]) first++;
        if (first == count) count++;
    }
    fclose(info);
    return count;
}

static bool read_epoll_target(FILE *info, struct epoll_target *target) {
    char line[LINE_BYTES];
    while (read_line(line, sizeof line, info))
        if (sscanf(line, "tfd: %d events: %*x data: %*x pos:%*d ino:%" SCNx64, &target->number,
                   &target->inode) == 2)
            return true;
    return false;
}

static bool has_descriptor(const struct process_handle *process, int number) {
    char path[32], link[1];
    snprintf(path, sizeof path, "fd/%d", number);
    return readlinkat(process->directory, path, link, sizeof link) >= 0;
}

static bool contains_target(const struct epoll_target *targets, size_t count, struct epoll_target wanted) {
    for (size_t i = 0; i < count; i++)
        if (targets[i].number == wanted.number && targets[i].inode == wanted.inode) return true;
    return false;
}

size_t list_closed_targets(const struct process_handle *process, const char *info_path, uint64_t *inodes) {
    struct epoll_target closed[MAX_WATCHED], target;
    size_t closed_count = 0, count = 0;
    FILE *info = open_info(process, info_path);
    if (info == NULL) return 0;
    while (closed_count < MAX_WATCHED && read_epoll_target(info, &target))
        if (!has_descriptor(process, target.number)) closed[closed_count++] = target;
    fclose(info);
    /* A running process may have just closed a target, which is then no longer registered. */
    if (closed_count == 0 || (info = open_info(process, info_path)) == NULL) return 0;
    while (count < closed_count && read_epoll_target(info, &target))
        if (contains_target(closed, closed_count, target) && !has_descriptor(process, target.number))
            inodes[count++] = target.inode;
    fclose(info);
    return count;
}
