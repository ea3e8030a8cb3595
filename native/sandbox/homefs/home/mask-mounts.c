/*
 * Builds the mount namespace of the homefs file server on the home node. Paths that must never be served to a
 * remote node are covered with empty mounts, so that the kernel enforces the restriction.
 */
#include "sandbox/homefs/home/mask-mounts.h"

#include "base/system/errors.h"
#include "sandbox/homefs/common/mounts.h"
#include "sandbox/homefs/common/run-paths.h"
#include "sandbox/homefs/home/hidden-paths.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

/* Served although it is under /dev: processes share memory and semaphores through these ordinary files. */
static const char SHM_PATH[] = "/dev/shm";

/* The st_dev of the masks of /proc, /sys, /dev and /run. */
static dev_t node_local_devices[4];

/*
 * Creates an empty tmpfs. Each masked directory gets its own, because a shared tmpfs would be one directory
 * with several names.
 */
static int make_empty_mount(void) {
    return make_mount("tmpfs", MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC,
                      (const char *const[]){"mode", "0555", NULL});
}

/* Creates a tmpfs with one unreadable file, which is bind-mounted over hidden non-directories. */
static int make_mask_source(void) {
    int mount = make_empty_mount(), file = mount < 0 ? -1 : openat(mount, "file", O_CREAT | O_CLOEXEC, 0);
    if (file >= 0) close(file);
    return file >= 0 && restrict_mount(mount, MOUNT_ATTR_RDONLY, false) ? mount : -1;
}

/*
 * Covers `path`, and stores the status of the mask in `mask_stat`. A missing or inaccessible path needs no
 * mask and counts as success.
 */
static bool mask_path(int mask_source, const char *path, struct stat *mask_stat) {
    struct stat file;
    const int mount_point = open_mount_point(AT_FDCWD, path);
    if (mount_point < 0 && (errno == ENOENT || errno == ENOTDIR || errno == EACCES)) return true;
    if (mount_point < 0 || fstat(mount_point, &file) != 0) return fail("cannot hide %s: %m", path);
    int mount = S_ISDIR(file.st_mode) ? make_empty_mount() : clone_mount(mask_source, "file", false);
    if (strcmp(path, "/dev") == 0) mkdirat(mount, "shm", 0755);
    return (mount >= 0 && fstat(mount, mask_stat) == 0 && restrict_mount(mount, MOUNT_ATTR_RDONLY, false) &&
            attach_mount(mount, mount_point)) ||
           fail("cannot hide %s: %m", path);
}

/*
 * Masks a path, and also registers the path for the check by name that the server makes on each request
 * (hidden-paths.h). The mask disappears when a local process removes or replaces the covered file, and the
 * replacement is just as secret.
 */
static bool hide_path(int mask_source, const char *path) {
    struct stat mask_stat = {0};
    char found[PATH_MAX];
    if (resolve_hidden_path(path, found) && !mask_path(mask_source, found, &mask_stat)) return false;
    add_hidden_path(path, mask_stat.st_dev);
    return true;
}

void unescape_mount_path(char *text) {
    char *to = text;
    for (; *text != '\0'; text++) {
        if (text[0] == '\\' && strspn(text + 1, "01234567") >= 3) {
            *to++ = (char)((text[1] - '0') * 64 + (text[2] - '0') * 8 + text[3] - '0');
            text += 3;
        } else {
            *to++ = *text;
        }
    }
    *to = '\0';
}

/* Masks all other procfs mounts, such as those in chroots, because procfs gives access to this process. */
static bool mask_proc_mounts(int mask_source) {
    char *line = NULL, path[PATH_MAX];
    struct stat mask_stat;
    size_t size = 0;
    bool ok = true;
    FILE *mounts = fopen("self/mountinfo", "re");
    if (mounts == NULL) return fail("cannot read the mount table: %m");
    while (ok && getline(&line, &size, mounts) > 0) {
        if (strstr(line, " - proc ") == NULL || sscanf(line, "%*s %*s %*s %*s %4095s", path) != 1) continue;
        unescape_mount_path(path);
        if (strcmp(path, "/proc") != 0) ok = mask_path(mask_source, path, &mask_stat);
    }
    free(line);
    fclose(mounts);
    return ok;
}

/* Attaches the copy of the /dev/shm mount that was taken before /dev was masked. */
static bool unmask_shm(int shm_mount) {
    return (restrict_mount(shm_mount, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV, false) &&
            attach_mount(shm_mount, open_mount_point(AT_FDCWD, SHM_PATH))) ||
           fail("cannot serve %s: %m", SHM_PATH);
}

/* Covers /run with a tmpfs that holds only the paths of run-paths.h. Returns the tmpfs's st_dev in `device`.
 */
static bool mask_run(dev_t *device) {
    struct stat file;
    int root = open_mount_point(AT_FDCWD, "/"), mask = make_empty_mount(), mounts[MAX_RUN_PATHS];
    struct run_paths served = list_run_paths(root);
    /* udisks creates this directory only for the first removable disk, which would be too late. */
    mkdirat(root, "run/media", 0755);
    for (size_t i = 0; i < served.count; i++) {
        int source = open_mount_point(root, served.paths[i]);
        mounts[i] = source < 0 ? -1 : clone_mount(source, "", true);
        close(source);
    }
    bool ok = mask >= 0 && fstat(mask, &file) == 0 && attach_mount(dup(mask), open_mount_point(root, "run"));
    *device = ok ? file.st_dev : 0;
    for (size_t i = 0; ok && i < served.count; i++)
        ok = mounts[i] < 0 ||
             (fstat(mounts[i], &file) == 0 &&
              attach_mount(mounts[i], create_run_mount_point(mask, served.paths[i], S_ISDIR(file.st_mode))));
    ok = (ok && restrict_mount(mask, MOUNT_ATTR_RDONLY, false)) || fail("cannot hide /run: %m");
    close(mask);
    close(root);
    return ok;
}

static bool mask_node_local_paths(int mask_source) {
    struct stat proc = {0}, sys = {0}, dev = {0};
    bool ok = fstat(mask_source, &proc) == 0 && mask_path(mask_source, "/sys", &sys) &&
              mask_path(mask_source, "/dev", &dev) && mask_run(&node_local_devices[0]);
    node_local_devices[1] = proc.st_dev;
    node_local_devices[2] = sys.st_dev;
    node_local_devices[3] = dev.st_dev;
    return ok;
}

bool is_node_local_mask(uint64_t dev) {
    for (size_t i = 0; i < sizeof node_local_devices / sizeof *node_local_devices; i++)
        if (node_local_devices[i] == dev) return true;
    return false;
}

/*
 * Hides the paths using the user's file system credentials, because a network file system may deny root
 * access to the user's home directory.
 */
static bool hide_all(int mask_source, char *const *paths, size_t count, const struct user *user) {
    bool ok =
        setgroups(user->group_count, user->groups) == 0 || fail("cannot switch to the user's groups: %m");
    setfsgid(user->gid);
    setfsuid(user->uid);
    init_hidden_paths();
    for (size_t i = 0; ok && i < count; i++) {
        if (paths[i][0] != '/') ok = fail("cannot hide %s: not an absolute path", paths[i]);
        else ok = hide_path(mask_source, paths[i]);
    }
    setfsuid(0);
    setfsgid(0);
    return ok;
}

int mask_files(char *const *paths, size_t count, const struct user *user, int *empty) {
    /* The node's later mounts propagate here; the kernel puts them beneath a mask at the same place. */
    if (unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) != 0 ||
        chdir("/proc") != 0)
        return fail("cannot create a mount namespace: %m") - 1;
    int shm_mount = clone_mount(AT_FDCWD, SHM_PATH, false); /* -1 if there is no /dev/shm */
    int mask_source = make_mask_source(), mount_point = open_mount_point(AT_FDCWD, "/proc"),
        source_copy = dup(mask_source);
    bool ok = (mask_source >= 0 && attach_mount(mask_source, mount_point)) || fail("cannot hide /proc: %m");
    ok = ok && mask_node_local_paths(source_copy) && (shm_mount < 0 || unmask_shm(shm_mount)) &&
         hide_all(source_copy, paths, count, user) && mask_proc_mounts(source_copy);
    close(source_copy);
    *empty = make_empty_mount();
    ok = ok && ((*empty >= 0 && restrict_mount(*empty, MOUNT_ATTR_RDONLY, false)) ||
                fail("cannot create an empty directory: %m"));
    int root = ok ? open("/", O_PATH | O_DIRECTORY | O_CLOEXEC) : -1;
    return root >= 0 || !ok ? root : fail("cannot open /: %m") - 1;
}
