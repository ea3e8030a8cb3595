/*
 * Part of krg-lab-enter: enters the namespaces, root directory and cgroups of a lab node, which is one of the
 * virtual nodes that krglab creates on a single machine.
 */
#include "lab/lab-enter/enter.h"

#include "base/files/text-files.h"
#include "base/process/cgroup-files.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * The mount namespace comes last, because joining it hides the host's /proc. The user namespace is not
 * changed.
 */
static const char *const NAMESPACES[] = {"cgroup", "ipc", "uts", "net", "pid", "time", "mnt"};

static void open_namespace(struct node_handles *node_handles, long pid, const char *name) {
    char path[64];
    struct stat own_ns, target_ns;
    snprintf(path, sizeof path, "/proc/self/ns/%s", name);
    if (stat(path, &own_ns) != 0 && errno == ENOENT) return; /* the kernel lacks this namespace type */
    snprintf(path, sizeof path, "/proc/%ld/ns/%s", pid, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &target_ns) != 0)
        die(EXIT_REFUSED, "cannot enter process %ld: %s: %m", pid, path);
    if (own_ns.st_ino == target_ns.st_ino && own_ns.st_dev == target_ns.st_dev) {
        close(fd);
        return;
    }
    node_handles->namespaces[node_handles->namespace_count++] = fd;
}

static void add_cgroup(struct node_handles *node_handles, const char *path) {
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0) die(EXIT_REFUSED, "cannot open %s: %m", path);
    if (node_handles->cgroup_count == MAX_CGROUPS) die(EXIT_REFUSED, "too many cgroup hierarchies");
    node_handles->cgroups[node_handles->cgroup_count++] = fd;
}

static void add_cgroup_line(struct node_handles *node_handles, const char *line) {
    char path[PATH_MAX];
    if (cgroup_procs_path(line, path, sizeof path)) add_cgroup(node_handles, path);
}

static void add_cgroup_directory(struct node_handles *node_handles, const char *directory) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/cgroup.procs", directory);
    add_cgroup(node_handles, path);
}

static void open_cgroups(struct node_handles *node_handles, long pid, const char *cgroup) {
    char path[64], target_cgroups[8192], own_cgroups[8192];
    snprintf(path, sizeof path, "/proc/%ld/cgroup", pid);
    if (read_text(path, target_cgroups, sizeof target_cgroups) < 0 ||
        read_text("/proc/self/cgroup", own_cgroups, sizeof own_cgroups) < 0)
        die(EXIT_REFUSED, "cannot read the cgroups of process %ld: %m", pid);
    char *rest = target_cgroups;
    for (char *line = strsep(&rest, "\n"); line != NULL; line = strsep(&rest, "\n")) {
        bool replaced = cgroup != NULL && strncmp(line, "0::", 3) == 0;
        if (!replaced && *line != '\0' && !has_line(own_cgroups, line)) add_cgroup_line(node_handles, line);
    }
    if (cgroup != NULL) add_cgroup_directory(node_handles, cgroup);
}

void open_node_handles(struct node_handles *node_handles, long pid, const char *cgroup) {
    char path[64];
    *node_handles = (struct node_handles){.root = -1};
    snprintf(path, sizeof path, "/proc/%ld/root", pid);
    node_handles->root = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (node_handles->root < 0)
        die(EXIT_REFUSED, "cannot enter process %ld: %s", pid,
            errno == ENOENT ? "no such process" : strerror(errno));
    for (size_t i = 0; i < sizeof NAMESPACES / sizeof *NAMESPACES; i++)
        open_namespace(node_handles, pid, NAMESPACES[i]);
    open_cgroups(node_handles, pid, cgroup);
}

void join_namespaces(const struct node_handles *node_handles) {
    for (int i = 0; i < node_handles->namespace_count; i++)
        if (setns(node_handles->namespaces[i], 0) != 0) die(EXIT_REFUSED, "cannot join a namespace: %m");
    if (fchdir(node_handles->root) != 0 || chroot(".") != 0)
        die(EXIT_REFUSED, "cannot change to the node's root directory: %m");
}

void join_cgroups(const struct node_handles *node_handles, pid_t pid) {
    char text[32];
    int length = snprintf(text, sizeof text, "%d\n", pid);
    for (int i = 0; i < node_handles->cgroup_count; i++)
        if (write(node_handles->cgroups[i], text, (size_t)length) != length)
            die(EXIT_REFUSED, "cannot join a cgroup of the node: %m");
}
