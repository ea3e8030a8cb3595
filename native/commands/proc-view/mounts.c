/*
 * Part of krg-proc-view: mounts the cluster-wide /proc over /proc in a private mount namespace. The node's
 * real /proc stays available at /proc/.krg/real. A non-root user also needs a user namespace, which contains
 * only the user's own IDs. commands/preload/owners.c lets the tools show the other owners.
 */
#include "commands/proc-view/view.h"

#include "base/files/read-line.h"
#include "base/files/text-files.h"
#include "base/privileges/exempt-mounts.h"
#include "base/system/errors.h"
#include "commands/cluster-proc/fuse-mount.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <linux/mount.h>
#include <sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#ifndef FUSE_SUPER_MAGIC /* missing from the headers of Ubuntu 22.04 */
#define FUSE_SUPER_MAGIC 0x65735546
#endif

const char LIVE_VIEW[] = "/run/krg/proc";
static const char REAL_PROC[] = "/proc/.krg/real";
static const char PROCESSORS[] = "/sys/devices/system/cpu";
static const char *const LOCAL_FILES[] = {"stat", "meminfo", "loadavg", "cpuinfo", "vmstat"};

static int clone_mount(const char *path, unsigned flags) {
    int fd = (int)syscall(SYS_open_tree, AT_FDCWD, path, OPEN_TREE_CLONE | O_CLOEXEC | flags);
    if (fd < 0) die(EXIT_REFUSED, "cannot bind-mount %s into the view: %m", path);
    return fd;
}

static void attach_mount(int tree, const char *path) {
    if (syscall(SYS_move_mount, tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH, (long)MOUNT_EXEMPTION) !=
        0)
        die(EXIT_REFUSED, "cannot mount at %s: %m", path);
    close(tree);
}

static bool is_root(void) {
    return geteuid() == 0;
}

static bool map_own_id(const char *path, unsigned id) {
    char line[32];
    snprintf(line, sizeof line, "%u %u 1", id, id);
    return write_text(path, line) == 0;
}

static bool map_own_ids(uid_t uid, gid_t gid) {
    return map_own_id("/proc/self/uid_map", uid) && write_text("/proc/self/setgroups", "deny") == 0 &&
           map_own_id("/proc/self/gid_map", gid);
}

static void unshare_mounts(void) {
    bool root = is_root();
    const uid_t uid = geteuid();
    const gid_t gid = getegid();
    if (!root && exempt_unshare(CLONE_NEWUSER | CLONE_NEWNS) != 0)
        die(EXIT_REFUSED,
            "only root can see the cluster's /proc on this node, because unprivileged user namespaces are disabled (check user.max_user_namespaces, kernel.unprivileged_userns_clone and AppArmor): %m");
    if (root && exempt_unshare(CLONE_NEWNS) != 0) die(EXIT_REFUSED, "cannot create a mount namespace: %m");
    if ((root || map_own_ids(uid, gid)) && exempt_mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0)
        return;
    /* Ubuntu 24.04 lets any user create the namespace, but denies all capabilities inside the namespace. */
    if (!root && (errno == EACCES || errno == EPERM))
        die(EXIT_REFUSED,
            "only root can see the cluster's /proc on this node, because mounts in user namespaces are denied (check kernel.apparmor_restrict_unprivileged_userns, and \"Ubuntu\" in krg's installation guide): %m");
    die(EXIT_REFUSED, "cannot disable mount propagation to the parent namespace: %m");
}

/*
 * A non-root user must clone recursively, because the kernel does not let a user uncover paths that are
 * hidden by mounts below /proc.
 */
static int clone_real_proc(void) {
    return clone_mount("/proc", is_root() ? 0 : AT_RECURSIVE);
}

int enter_empty_view(int *real_proc) {
    unshare_mounts();
    *real_proc = clone_real_proc();
    if (exempt_mount("krg", "/proc", "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC | MS_NOATIME, "mode=555") != 0)
        die(EXIT_REFUSED, "cannot mount over /proc: %m");
    if (mkdir("/proc/.krg", 0555) != 0 || mkdir(REAL_PROC, 0555) != 0)
        die(EXIT_REFUSED, "cannot create %s: %m", REAL_PROC);
    int directory = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0) die(EXIT_REFUSED, "cannot open the view: %m");
    return directory;
}

void attach_real_proc(int real_proc) {
    attach_mount(real_proc, REAL_PROC);
}

void enter_live_view(int local) {
    struct statfs file_system;
    if (is_root() && (statfs(LIVE_VIEW, &file_system) != 0 || file_system.f_type != FUSE_SUPER_MAGIC))
        die(EXIT_REFUSED, "the cluster's /proc is not mounted at %s; check krgadm log for the cause",
            LIVE_VIEW);
    int server = is_root() ? -1 : start_private_server();
    unshare_mounts();
    int real = clone_real_proc();
    if (is_root()) attach_mount(clone_mount(LIVE_VIEW, 0), "/proc");
    else mount_private_view("/proc", server);
    attach_mount(real, REAL_PROC);
    for (size_t i = 0; local && i < sizeof LOCAL_FILES / sizeof *LOCAL_FILES; i++) {
        char from[64], to[64];
        snprintf(from, sizeof from, "/proc/.krg/local/%s", LOCAL_FILES[i]);
        snprintf(to, sizeof to, "/proc/%s", LOCAL_FILES[i]);
        attach_mount(clone_mount(from, 0), to);
    }
}

static unsigned count_processors(void) {
    char line[4096];
    unsigned count = 0;
    FILE *stat = fopen("/proc/stat", "re");
    if (stat == NULL) return 0;
    while (read_line(line, sizeof line, stat)) count += strncmp(line, "cpu", 3) == 0 && line[3] != ' ';
    fclose(stat);
    return count;
}

void mount_cpu_directories(void) {
    unsigned count = count_processors();
    if (count == 0 || exempt_mount("krg", PROCESSORS, "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC | MS_NOATIME,
                                   "mode=555") != 0)
        return;
    for (unsigned i = 0; i < count; i++) {
        char path[64];
        snprintf(path, sizeof path, "%s/cpu%u", PROCESSORS, i);
        if (mkdir(path, 0555) != 0) return;
    }
}
