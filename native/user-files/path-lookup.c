/*
 * Path queries of krg-user-files. Looks up paths for the agent with the credentials of the user concerned, so
 * that the kernel checks the permissions. Lookups use O_PATH. Only regular files are ever opened for reading,
 * and only to read their first bytes.
 */
#include "lib/errors.h"
#include "lib/root-opened-file.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/mount.h>
#include <linux/openat2.h>
#include <linux/stat.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

static const char BOOT_ID[] = "/proc/sys/kernel/random/boot_id";
enum { MAX_GROUPS = 65536, HEAD_BYTES = 65536 };

struct user {
    unsigned uid, gid;
    size_t group_count;
    gid_t groups[MAX_GROUPS];
};

/* Parses "UID GID GROUP...". */
static void parse_user(struct user *user, const char *text) {
    int used;
    if (text == NULL || sscanf(text, "%u %u%n", &user->uid, &user->gid, &used) != 2)
        die(EXIT_USAGE, "expected a UID, a GID and supplementary groups");
    user->group_count = 0;
    for (text += used; user->group_count < MAX_GROUPS; text += used)
        if (sscanf(text, "%u%n", &user->groups[user->group_count++], &used) != 1) break;
    user->group_count--;
}

/*
 * Permanently switches to the user; does nothing if this process is not root. All IDs are changed, because a
 * user's FUSE file system checks more than the file system UID.
 */
static bool become_user(const struct user *user) {
    return geteuid() != 0 ||
           (syscall(SYS_setgroups, user->group_count, user->groups) == 0 &&
            setresgid(user->gid, user->gid, user->gid) == 0 &&
            setresuid((uid_t)-1, user->uid, (uid_t)-1) == 0 &&
            /*
             * A credential change clears the parent-death signal, so set it again. The user can stop this
             * process only after the next call, which changes the real UID.
             */
            prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && setresuid(user->uid, user->uid, user->uid) == 0);
}

/*
 * Opens `path` with O_PATH. If `root` is a descriptor, links can neither escape that directory nor lead into
 * another process through /proc.
 */
static int open_path(int root, const char *path) {
    struct open_how how = {.flags = O_PATH | O_CLOEXEC,
                           .resolve = root < 0 ? 0 : RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS};
    return (int)syscall(SYS_openat2, root < 0 ? AT_FDCWD : root, path, &how, sizeof how);
}

static void print_file_head(int path_fd, bool is_regular) {
    static unsigned char bytes[HEAD_BYTES];
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", path_fd);
    int file = is_regular ? open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC) : -1;
    ssize_t count = file < 0 ? 0 : pread(file, bytes, sizeof bytes, 0);
    if (file >= 0) close(file);
    putchar('=');
    for (ssize_t i = 0; i < count; i++) {
        putchar("0123456789abcdef"[bytes[i] >> 4]);
        putchar("0123456789abcdef"[bytes[i] & 15]);
    }
    putchar('\0');
}

/* Whether the current credentials grant R_OK, W_OK or X_OK on the file. */
static bool has_access(int path_fd, int access_mode) {
    return syscall(SYS_faccessat2, path_fd, "", access_mode, AT_EMPTY_PATH | AT_EACCESS) == 0;
}

static void print_file(int path_fd, bool wants_head, bool is_root_controlled) {
    struct statx file_stat;
    char name[32], path[PATH_MAX + 16] = "";
    snprintf(name, sizeof name, "/proc/self/fd/%d", path_fd);
    if (syscall(SYS_statx, path_fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_MNT_ID, &file_stat) != 0 ||
        readlink(name, path, sizeof path - 1) < 0) {
        printf("%d%c", errno, '\0');
        return;
    }
    bool is_regular = S_ISREG(file_stat.stx_mode);
    if (wants_head) print_file_head(path_fd, is_regular);
    printf("0 %lld %llu %llu %u %u %u %llu %lld.%09u %d %d %d %s", (long long)file_stat.stx_mnt_id,
           (unsigned long long)makedev(file_stat.stx_dev_major, file_stat.stx_dev_minor),
           (unsigned long long)file_stat.stx_ino, file_stat.stx_mode, file_stat.stx_uid, file_stat.stx_gid,
           (unsigned long long)file_stat.stx_size, (long long)file_stat.stx_mtime.tv_sec,
           file_stat.stx_mtime.tv_nsec, is_regular && has_access(path_fd, X_OK),
           is_root_controlled && has_access(path_fd, R_OK), is_root_controlled && has_access(path_fd, W_OK),
           path);
    putchar('\0');
}

static void print_files(int root, char *const *names, size_t count, bool for_root) {
    for (size_t i = 0; i < count; i++) {
        bool wants_head = names[i][0] == '+', is_root_controlled = true;
        int path_fd = for_root ? resolve_as_root(root, names[i], &is_root_controlled)
                               : open_path(root, names[i] + wants_head);
        if (path_fd >= 0) print_file(path_fd, wants_head, is_root_controlled);
        else printf("%d%c", errno, '\0');
        if (path_fd >= 0) close(path_fd);
    }
}

/*
 * Does the lookups in a child process, because the user can kill a process that has the user's credentials.
 */
static void print_files_as_user(const struct user *user, int root, char *const *names, size_t count) {
    int status;
    if (fork_and_wait(&status)) {
        if (!become_user(user))
            die(EXIT_REFUSED, "cannot switch to user %u for the path lookup: %m", user->uid);
        print_files(root, names, count, false);
        exit(0);
    }
    if (status != 0) die(EXIT_REFUSED, "path lookup as user %u failed", user->uid);
}

static void query_paths(bool for_root) {
    static struct user user;
    size_t count;
    parse_user(&user, next_arg());
    const char *arg = next_arg();
    int root = arg == NULL || strcmp(arg, "-") == 0 ? -1 : open(arg, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (root < 0 && arg != NULL && strcmp(arg, "-") != 0) die(EXIT_REFUSED, "cannot open %s: %m", arg);
    char **names = read_args(&count);
    if (user.uid == 0) print_files(root, names, count, for_root);
    else print_files_as_user(&user, root, names, count);
    if (root >= 0) close(root);
    while (count > 0) free(names[--count]);
    free(names);
}

/*
 * The arguments are a user, a root directory, and the paths. A root of "-" uses the real root and allows the
 * magic links of /proc. A "+" before a path also requests the file's first bytes.
 */
void query_files(void) {
    query_paths(false);
}

/*
 * Like query_files(), but for files that root is to reopen for a process, with paths reported by the kernel.
 * Follows no links. If a user other than root could have replaced a path component, the file is reported as
 * neither readable nor writable.
 */
void query_root_opened_files(void) {
    query_paths(true);
}

/*
 * Replies with the running kernel's boot ID. Virtual nodes on one machine share their disks, but may each
 * have a different ID mounted over BOOT_ID. A non-recursive clone of /proc excludes such mounts.
 */
void query_boot_id(void) {
    char id[64] = "";
    while (next_arg() != NULL) continue;
    int proc = (int)syscall(SYS_open_tree, AT_FDCWD, "/proc", OPEN_TREE_CLONE | O_CLOEXEC);
    int file = openat(proc < 0 ? AT_FDCWD : proc, proc < 0 ? BOOT_ID : BOOT_ID + strlen("/proc/"),
                      O_RDONLY | O_CLOEXEC);
    ssize_t length = file < 0 ? 0 : read(file, id, sizeof id - 1);
    if (file >= 0) close(file);
    if (proc >= 0) close(proc);
    printf("%.*s%c", (int)(length > 0 ? length - 1 : 0), id, '\0');
}
