/*
 * Part of krg-exec-watch: subscribes to fanotify permission events for execve calls on this node's mounts.
 * Marks are placed on mounts rather than file systems, because other mount namespaces share the file systems.
 */
#include "commands/exec-watch/exec-watch.h"

#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fanotify.h>

/*
 * The dynamic loader is ignored. Every dynamically linked program raises a second event for the loader, which
 * would double the overhead.
 */
static const char LOADER[] = "/lib64/ld-linux-x86-64.so.2";

static bool can_hold_executables(const char *options, const char *type) {
    static const char *const skipped_types[] = {"proc",   "sysfs",    "cgroup",  "cgroup2",    "devpts",
                                                "mqueue", "debugfs",  "tracefs", "securityfs", "pstore",
                                                "bpf",    "configfs", "fusectl", "nsfs"};
    for (size_t i = 0; i < sizeof skipped_types / sizeof *skipped_types; i++)
        if (strcmp(type, skipped_types[i]) == 0) return false;
    /*
     * Reading a FUSE file waits for the FUSE server, which may itself be waiting for krg-exec-watch to allow
     * an execve.
     */
    if (strncmp(type, "fuse", 4) == 0) return false;
    return strstr(options, "noexec") == NULL;
}

/*
 * Decodes a path from mountinfo in place. According to proc(5), space, tab, newline and backslash are escaped
 * as \ooo.
 */
static void unescape(char *path) {
    char *to = path;
    for (const char *at = path; *at != '\0'; to++) {
        unsigned code;
        if (*at == '\\' && sscanf(at + 1, "%3o", &code) == 1) {
            *to = (char)code;
            at += 4;
        } else {
            *to = *at++;
        }
    }
    *to = '\0';
}

static bool mark_mount(int fanotify, const char *line) {
    char point[PATH_MAX], options[512], type[64];
    const char *dash = strstr(line, " - ");
    if (dash == NULL || sscanf(line, "%*s %*s %*s %*s %4095s %511s", point, options) != 2 ||
        sscanf(dash, " - %63s", type) != 1)
        return false;
    if (!can_hold_executables(options, type)) return false;
    unescape(point);
    return fanotify_mark(fanotify, FAN_MARK_ADD | FAN_MARK_MOUNT | FAN_MARK_DONT_FOLLOW, FAN_OPEN_EXEC_PERM,
                         AT_FDCWD, point) == 0;
}

int mark_mounts(int fanotify) {
    char *line = NULL;
    size_t capacity = 0;
    int count = 0;
    FILE *mounts = fopen("/proc/self/mountinfo", "re");
    if (mounts == NULL) return 0;
    while (getline(&line, &capacity, mounts) > 0) count += mark_mount(fanotify, line);
    free(line);
    fclose(mounts);
    fanotify_mark(fanotify, FAN_MARK_ADD | FAN_MARK_IGNORED_MASK | FAN_MARK_IGNORED_SURV_MODIFY,
                  FAN_OPEN_EXEC_PERM, AT_FDCWD, LOADER);
    return count;
}
