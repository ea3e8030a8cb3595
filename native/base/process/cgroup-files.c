/* Maps a line of /proc/PID/cgroup to the cgroup.procs file through which a process joins that cgroup. */
#include "base/process/cgroup-files.h"

#include "base/files/read-line.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

struct cgroup_mount {
    char root[PATH_MAX]; /* the subtree of the hierarchy that is mounted */
    char point[PATH_MAX];
};

static bool has_any_option(const char *list, const char *options) {
    char copy[512];
    snprintf(copy, sizeof copy, "%s", options);
    char *rest = copy;
    for (char *option = strsep(&rest, ","); option != NULL; option = strsep(&rest, ",")) {
        size_t length = strlen(option);
        for (const char *at = strstr(list, option); at != NULL; at = strstr(at + 1, option))
            if ((at == list || at[-1] == ',') && (at[length] == ',' || at[length] == '\0')) return length > 0;
    }
    return false;
}

/*
 * Parses a mountinfo line (see proc(5)) and returns whether the line mounts the hierarchy with `controllers`.
 * An empty `controllers` means cgroup v2.
 */
static bool parse_mount(char *line, const char *controllers, struct cgroup_mount *mount) {
    char type[64], options[1024];
    const char *dash = strstr(line, " - ");
    if (dash == NULL || sscanf(line, "%*s %*s %*s %4095s %4095s", mount->root, mount->point) != 2)
        return false;
    if (sscanf(dash + 3, "%63s %*s %1023s", type, options) != 2) return false;
    if (*controllers == '\0') return strcmp(type, "cgroup2") == 0;
    return strcmp(type, "cgroup") == 0 && has_any_option(options, controllers);
}

static bool find_mount(const char *controllers, struct cgroup_mount *mount) {
    char line[8192];
    bool found = false;
    FILE *mounts = fopen("/proc/self/mountinfo", "re");
    if (mounts == NULL) return false;
    while (!found && read_line(line, sizeof line, mounts)) found = parse_mount(line, controllers, mount);
    fclose(mounts);
    return found;
}

bool cgroup_procs_path(const char *line, char *path, size_t size) {
    static struct cgroup_mount mount;
    char controllers[512];
    const char *first = strchr(line, ':');
    const char *second = first == NULL ? NULL : strchr(first + 1, ':');
    if (second == NULL) return false;
    snprintf(controllers, sizeof controllers, "%.*s", (int)(second - first - 1), first + 1);
    if (!find_mount(controllers, &mount)) return false;
    const char *directory = second + 1;
    size_t root_length = strlen(mount.root);
    if (root_length > 1 && strncmp(directory, mount.root, root_length) == 0) directory += root_length;
    int length =
        snprintf(path, size, "%s%s/cgroup.procs", mount.point, strcmp(directory, "/") == 0 ? "" : directory);
    return length > 0 && (size_t)length < size;
}

bool has_line(const char *text, const char *line) {
    size_t length = strlen(line);
    for (const char *at = strstr(text, line); at != NULL; at = strstr(at + 1, line))
        if ((at == text || at[-1] == '\n') && at[length] == '\n') return true;
    return false;
}
