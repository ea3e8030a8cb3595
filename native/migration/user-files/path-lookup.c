/*
 * Path queries of krg-user-files. Looks up paths for the agent with the credentials of the user concerned, so
 * that the kernel checks the permissions. Lookups use O_PATH. Only regular files are ever opened for reading,
 * and only to read their first bytes.
 */
#include "base/process/proc.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/common/root-opened-file.h"
#include "migration/user-files/user-files.h"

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
enum { HEAD_BYTES = 65536 };

bool become_user(const User *user) {
    if (user->uid == (uid_t)-1 || user->gid == (gid_t)-1) return errno = EINVAL, false; /* -1: unchanged */
    if (geteuid() != 0) return true;
    join_new_keyring();
    return syscall(SYS_setgroups, user->n_groups, user->groups) == 0 &&
           setresgid(user->gid, user->gid, user->gid) == 0 &&
           setresuid((uid_t)-1, user->uid, (uid_t)-1) == 0 &&
           /*
            * A credential change clears the parent-death signal, so set it again. The user can stop this
            * process only after the next call, which changes the real UID.
            */
           prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && setresuid(user->uid, user->uid, user->uid) == 0;
}

/*
 * Opens `path` with O_PATH. If `root` is a descriptor, links can neither escape that directory nor lead into
 * another process through /proc.
 */
static int open_path(int root, const char *path, bool no_follow) {
    struct open_how how = {.flags = O_PATH | O_CLOEXEC | (no_follow ? O_NOFOLLOW : 0),
                           .resolve = root < 0 ? 0 : RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS};
    return (int)syscall(SYS_openat2, root < 0 ? AT_FDCWD : root, path, &how, sizeof how);
}

/* Returns the first bytes of a regular file, which are valid until the next call. */
static ProtobufCBinaryData read_head(const char *proc_path) {
    static unsigned char bytes[HEAD_BYTES];
    int file = open(proc_path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    ssize_t count = file < 0 ? 0 : pread(file, bytes, sizeof bytes, 0);
    if (file >= 0) close(file);
    return control_bytes(bytes, count > 0 ? (size_t)count : 0);
}

/* Whether the current credentials grant R_OK, W_OK or X_OK on the file. */
static bool has_access(int path_fd, int access_mode) {
    return syscall(SYS_faccessat2, path_fd, "", access_mode, AT_EMPTY_PATH | AT_EACCESS) == 0;
}

static void print_file(int path_fd, bool wants_head, bool is_root_controlled) {
    struct statx file_stat;
    char name[32], changed[32], created[32], path[PATH_MAX + 16] = "";
    snprintf(name, sizeof name, "/proc/self/fd/%d", path_fd);
    if (syscall(SYS_statx, path_fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_MNT_ID | STATX_BTIME,
                &file_stat) != 0 ||
        read_proc_link(AT_FDCWD, name, path, sizeof path) < 0)
        return print_result(CONTROL(path_result));
    bool is_regular = S_ISREG(file_stat.stx_mode);
    snprintf(changed, sizeof changed, "%lld.%09u", (long long)file_stat.stx_mtime.tv_sec,
             file_stat.stx_mtime.tv_nsec);
    snprintf(created, sizeof created, "%lld.%09u", (long long)file_stat.stx_btime.tv_sec,
             file_stat.stx_btime.tv_nsec);
    struct unique_id id = unique_id_of(path_fd);
    FoundFile *file =
        CONTROL(found_file, .mount_id = file_stat.stx_mnt_id,
                .dev = makedev(file_stat.stx_dev_major, file_stat.stx_dev_minor), .inode = file_stat.stx_ino,
                .mode = file_stat.stx_mode, .uid = file_stat.stx_uid, .gid = file_stat.stx_gid,
                .size_bytes = file_stat.stx_size, .changed = changed, .created = created, .path = path,
                .unique_id = id.text, .has_is_deleted = true, .is_deleted = file_stat.stx_nlink == 0,
                .is_executable = is_regular && has_access(path_fd, X_OK),
                .may_read = is_root_controlled && has_access(path_fd, R_OK),
                .may_write = is_root_controlled && has_access(path_fd, W_OK));
    if (wants_head && is_regular) file->head = read_head(name);
    print_result(CONTROL(path_result, .file = file));
}

/* `opened` is NULL, or has an O_PATH descriptor or -1 for each path. */
static void print_files(int root, const PathsQuery *query, const int *opened) {
    for (size_t i = 0; i < query->n_paths; i++) {
        bool is_root_controlled = true;
        int found;
        if (opened != NULL) found = opened[i];
        else if (query->is_root_opened) found = resolve_as_root(root, query->paths[i], &is_root_controlled);
        else found = open_path(root, query->paths[i], query->no_follow);
        if (found >= 0) print_file(found, query->with_head, is_root_controlled);
        else print_result(CONTROL(path_result));
        if (found >= 0) close(found);
    }
}

static int *open_paths(int root, const PathsQuery *query) {
    int *opened = calloc(query->n_paths + 1, sizeof *opened);
    if (opened == NULL) die(EXIT_REFUSED, "out of memory");
    for (size_t i = 0; i < query->n_paths; i++) {
        opened[i] = open_path(root, query->paths[i], query->no_follow);
        if (opened[i] < 0 && errno == EMFILE)
            die(EXIT_REFUSED, "cannot look up %zu open files at once: %m", query->n_paths);
    }
    return opened;
}

/*
 * Does the lookups in a child process, because the user can kill a process that has the user's credentials.
 */
static void print_files_as_user(int root, const PathsQuery *query) {
    if (fork_for_results("a path lookup with the user's credentials")) {
        int *opened = query->is_followed_by_root ? open_paths(root, query) : NULL;
        if (!become_user(query->user))
            die(EXIT_REFUSED, "cannot switch to user %u for the path lookup: %m", query->user->uid);
        print_files(root, query, opened);
        free(opened);
        exit(0);
    }
}

void query_paths(const PathsQuery *query) {
    int root = query->root == NULL ? -1 : open(query->root, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (root < 0 && query->root != NULL) die(EXIT_REFUSED, "cannot open %s: %m", query->root);
    if (query->user->uid == 0) print_files(root, query, NULL);
    else print_files_as_user(root, query);
    if (root >= 0) close(root);
}

/*
 * Replies with the running kernel's boot ID. Virtual nodes on one machine share their disks, but may each
 * have a different ID mounted over BOOT_ID. A non-recursive clone of /proc excludes such mounts.
 */
void query_boot_id(void) {
    char id[64] = "";
    int proc = (int)syscall(SYS_open_tree, AT_FDCWD, "/proc", OPEN_TREE_CLONE | O_CLOEXEC);
    int file = openat(proc < 0 ? AT_FDCWD : proc, proc < 0 ? BOOT_ID : BOOT_ID + strlen("/proc/"),
                      O_RDONLY | O_CLOEXEC);
    ssize_t length = file < 0 ? 0 : read(file, id, sizeof id - 1);
    if (file >= 0) close(file);
    if (proc >= 0) close(proc);
    id[length > 0 ? length - 1 : 0] = '\0';
    print_result(CONTROL(boot_id, .id = id));
}
