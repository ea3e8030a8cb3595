/*
 * The view of a restricted homefs file server on the home node: the root directory that holds nothing but the
 * exports. See exports.h.
 */
#include "homefs/home/exports.h"

#include "homefs/home/proc-path.h"
#include "homefs/home/temp-directories.h"
#include "homefs/mounts.h"
#include "lib/errors.h"
#include "lib/privileges.h"
#include "lib/text-files.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

static bool is_restricted;
static uint64_t skeleton_dev;

/* The remote end mounts its own versions of these directories. */
static bool create_mount_points(int skeleton) {
    static const char *const PATHS[] = {VIEW_NAME, VIEW_NAME "/proc", VIEW_NAME "/sys", VIEW_NAME "/dev",
                                        VIEW_NAME "/run"};
    for (size_t i = 0; i < sizeof PATHS / sizeof *PATHS; i++)
        if (mkdirat(skeleton, PATHS[i], 0755) != 0) return false;
    return true;
}

/* CRIU compares the mode of a process's root directory, so the view gets the mode and owner of the real /. */
static int create_view(void) {
    struct stat root;
    int skeleton = make_mount("tmpfs", MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC,
                              (const char *const[]){"mode", "0700", NULL});
    if (skeleton < 0 || !create_mount_points(skeleton) || stat("/", &root) != 0 ||
        fchownat(skeleton, VIEW_NAME, root.st_uid, root.st_gid, 0) != 0 ||
        fchmodat(skeleton, VIEW_NAME, root.st_mode & 07777, 0) != 0 ||
        !attach_mount(skeleton, open_mount_point(AT_FDCWD, SKELETON_PATH)))
        return -1;
    int view = clone_mount(AT_FDCWD, SKELETON_PATH "/" VIEW_NAME, false);
    if (view < 0 || !restrict_mount(view, MOUNT_ATTR_RDONLY, false) ||
        !attach_mount(view, open_mount_point(AT_FDCWD, SKELETON_PATH "/" VIEW_NAME)))
        return -1;
    return open_mount_point(AT_FDCWD, SKELETON_PATH "/" VIEW_NAME);
}

/* The working directory is /proc. In a detached copy of that mount, ".." does not lead to the real /. */
static bool detach_working_directory(void) {
    int proc = clone_mount(AT_FDCWD, ".", false);
    return proc >= 0 && fchdir(proc) == 0 && close(proc) == 0;
}

static _Noreturn void map_parent_ids(int ready) {
    static const char IDENTITY_MAP[] = "0 0 4294967295";
    char uid_map[32], gid_map[32], byte;
    snprintf(uid_map, sizeof uid_map, "%d/uid_map", getppid());
    snprintf(gid_map, sizeof gid_map, "%d/gid_map", getppid());
    _exit(read(ready, &byte, 1) != 0 || write_text(uid_map, IDENTITY_MAP) != 0 ||
          write_text(gid_map, IDENTITY_MAP) != 0);
}

/*
 * Enters a user namespace in which every ID maps to itself. File permissions stay the same, but the kernel
 * denies access to /proc/PID/root and /proc/PID/fd of the user's other processes, which lead out of the view.
 */
static bool enter_user_namespace(void) {
    int ready[2], status = 1;
    if (pipe(ready) != 0) return false;
    pid_t child = fork();
    if (child == 0) {
        close(ready[1]);
        map_parent_ids(ready[0]);
    }
    bool has_entered = child > 0 && become_namespace_owner() && unshare(CLONE_NEWUSER) == 0;
    close(ready[0]);
    close(ready[1]);
    return child > 0 && waitpid(child, &status, 0) == child && has_entered && status == 0 && seteuid(0) == 0;
}

int enter_view(const struct user *user, const HomefsListen *config) {
    struct stat file;
    int view = create_view();
    if (view < 0 || fstat(view, &file) != 0 || !detach_working_directory())
        return fail("cannot create the root directory for the exports: %m") - 1;
    is_restricted = true; /* for the broker too */
    if (!init_temp_directories(user, config))
        return fail("cannot start the broker for temporary files: %m") - 1;
    if (!enter_user_namespace())
        return fail("cannot create a user namespace: %m. Untrusted nodes need user.max_user_namespaces > 0 "
                    "on the home node") -
               1;
    if (chroot(SKELETON_PATH "/" VIEW_NAME) != 0)
        return fail("cannot enter the root directory for the exports: %m") - 1;
    skeleton_dev = file.st_dev;
    return view;
}

bool is_private_in_public_directory(int fd, const struct stat *file) {
    const mode_t needed = S_ISDIR(file->st_mode) ? S_IROTH | S_IXOTH : S_IROTH;
    const long public_flags = ST_RDONLY | ST_NODIRATIME;
    struct statfs mount;
    if ((file->st_mode & needed) == needed) return false;
    return fstatfs(fd, &mount) != 0 || (mount.f_flags & public_flags) == public_flags;
}

bool may_serve(int fd, const struct stat *file) {
    return !is_restricted || !is_private_in_public_directory(fd, file);
}

bool is_server_restricted(void) {
    return is_restricted;
}

bool is_skeleton_device(uint64_t dev) {
    return is_restricted && dev == skeleton_dev;
}

bool is_on_writable_mount(int fd) {
    struct statfs mount;
    return fstatfs(fd, &mount) == 0 && (mount.f_flags & ST_RDONLY) == 0;
}

bool supersedes_descriptor(int fd) {
    return is_restricted && is_on_writable_mount(fd);
}

mode_t permitted_mode(mode_t mode, bool is_directory) {
    const mode_t denied = is_directory ? S_IWGRP | S_IWOTH : S_ISUID | S_ISGID;
    return is_restricted ? mode & ~denied : mode;
}

/* No request adds S_IWGRP to an exported directory, so a concurrent chmod cannot invalidate the result. */
bool may_change_group(int directory, gid_t gid) {
    struct stat file;
    return !is_restricted || gid == (gid_t)-1 ||
           (fstat(directory, &file) == 0 && (file.st_gid == gid || (file.st_mode & S_IWGRP) == 0));
}

/* No request can add a file capability, so the result cannot become outdated. */
bool may_change_mode(int fd) {
    return !is_restricted || (getxattr(proc_path(fd), "security.capability", NULL, 0) < 0 &&
                              (errno == ENODATA || errno == EOPNOTSUPP));
}

/*
 * The ACLs of POSIX, NFSv4 and SMB are all in this namespace. An ACL changes the permissions but keeps the
 * setuid and setgid bits. No request adds those bits, so a concurrent chmod cannot invalidate the result.
 */
bool may_change_attribute(int fd, const char *name) {
    static const char PREFIX[] = "system.";
    struct stat file;
    if (!is_restricted || strncmp(name, PREFIX, strlen(PREFIX)) != 0) return true;
    return fstat(fd, &file) == 0 && !S_ISDIR(file.st_mode) && (file.st_mode & (S_ISUID | S_ISGID)) == 0 &&
           may_change_mode(fd);
}
