/*
 * Commands of krg-user-files that back up the files that a process has open for writing at a checkpoint. By
 * the time of a restart, such a file may have been renamed, overwritten or deleted, as temporary files often
 * are. The backups are in a directory owned by root; the user's files are accessed with the user's
 * credentials. Further commands flush those files at a checkpoint, and verify them before a restart.
 */
#include "base/system/errors.h"
#include "migration/common/truncate-file.h"
#include "migration/user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/xattr.h>
#include <unistd.h>

enum { MAX_FILES = 64, MAX_BYTES = 16 << 20, BLOCK_BYTES = 1 << 16 };

/* <linux/magic.h> has these only since Linux 5.17. */
static const uint32_t CIFS_MAGIC = 0xff534d42, SMB2_MAGIC = 0xfe534d42;

static const char ACCESS_ACL[] = "system.posix_acl_access";

/* The users to whom a file's mode applies. CRIU's images contain only the mode. */
struct file_access {
    uint32_t is_known, gid, acl_bytes;
    char acl[500]; /* 62 entries; a larger ACL counts as unknown */
};

/* Opens the batch's array of `struct file_access`. Call before dropping privileges. */
static int open_access_list(const BackupBatch *batch, int flags) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/open-%u.access", batch->directory, batch->first);
    return open(path, flags | O_NOFOLLOW | O_CLOEXEC, 0600);
}

static bool is_acl_absent(int error) {
    return error == ENODATA || error == EOPNOTSUPP;
}

static struct file_access access_of(int file, gid_t gid) {
    struct file_access access = {.gid = gid};
    ssize_t size = fgetxattr(file, ACCESS_ACL, access.acl, sizeof access.acl);
    access.is_known = size >= 0 || is_acl_absent(errno);
    access.acl_bytes = size < 0 ? 0 : (uint32_t)size;
    return access;
}

/*
 * Gives a new, private file the group, ACL and mode of the original. The file stays private if that fails.
 * With another group and no ACL, the group and all others get the permissions that the two classes had in
 * common.
 */
static void restore_access(int file, const struct file_access *access, mode_t mode) {
    if (!access->is_known || access->acl_bytes > sizeof access->acl) return;
    const bool has_group = fchown(file, (uid_t)-1, access->gid) == 0;
    const mode_t common = mode >> 3 & mode & S_IRWXO;
    if (access->acl_bytes > 0
            ? has_group && fsetxattr(file, ACCESS_ACL, access->acl, access->acl_bytes, 0) == 0
            : fremovexattr(file, ACCESS_ACL) == 0 || is_acl_absent(errno))
        fchmod(file, has_group ? mode : (mode & S_IRWXU) | common << 3 | common);
}

/* Opens the first `count` backups of the batch. Call before dropping privileges, because root owns the
 * directory. */
static void open_copies(const BackupBatch *batch, size_t count, int flags, int *copies) {
    char name[32];
    require_entries(count);
    if (count > MAX_FILES) die(EXIT_USAGE, "more than %d files", MAX_FILES);
    if (batch->first > INT32_MAX) die(EXIT_USAGE, "invalid backup number %u", batch->first);
    int directory_fd = open(batch->directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory_fd < 0) die(EXIT_REFUSED, "cannot open %s: %m", batch->directory);
    for (size_t i = 0; i < count; i++) {
        snprintf(name, sizeof name, "open-%zu", batch->first + i);
        copies[i] = openat(directory_fd, name, flags | O_NOFOLLOW | O_CLOEXEC, 0600);
    }
    close(directory_fd);
}

static bool copy_contents(int from, int to) {
    ssize_t count;
    while ((count = sendfile(to, from, NULL, MAX_BYTES)) > 0) continue;
    return count == 0;
}

/*
 * Opens a file for reading, if `path` still leads to the inode that the process holds. Otherwise, whoever may
 * rename an ancestor could have any other file of the user copied, and read the copy after a restart. Returns
 * -1 with errno on failure, which is ESTALE for another inode.
 */
static int open_held_file(const char *path, uint64_t inode, struct stat *file_stat) {
    struct statfs system;
    int file = open_expected_file(path, O_RDONLY, 0, file_stat);
    /* The agent rounds a number above 2^53. */
    if (file < 0 || (double)file_stat->st_ino == (double)inode) return file;
    /* A remote node may have its own mount of sshfs or SMB, with other numbers. */
    const uint32_t type = fstatfs(file, &system) == 0 ? (uint32_t)system.f_type : 0;
    if (type == FUSE_SUPER_MAGIC || type == CIFS_MAGIC || type == SMB2_MAGIC) return file;
    close(file);
    errno = ESTALE;
    return -1;
}

void back_up_files(const FileBackup *request) {
    int copies[MAX_FILES];
    const char *missing_path = NULL;
    open_copies(request->batch, request->n_files, O_WRONLY | O_CREAT | O_TRUNC, copies);
    int access_list = open_access_list(request->batch, O_WRONLY | O_CREAT | O_TRUNC);
    drop_to_user(request->batch->user);
    for (size_t i = 0; i < request->n_files; i++) {
        const HeldFile *held = request->files[i];
        struct stat file_stat;
        int file = open_held_file(held->path, held->inode, &file_stat);
        if (file < 0 && (errno == ENOENT || errno == ESTALE || errno == ELOOP || errno == ENOTDIR))
            missing_path = held->path;
        const struct file_access access =
            file < 0 ? (struct file_access){0} : access_of(file, file_stat.st_gid);
        if (write(access_list, &access, sizeof access) != sizeof access)
            die(EXIT_REFUSED, "cannot write to %s: %m", request->batch->directory);
        /*
         * On failure, leave the backup empty. For a file that had contents, an empty backup counts as
         * missing.
         */
        if (copies[i] >= 0 &&
            (file < 0 || file_stat.st_size > MAX_BYTES || !copy_contents(file, copies[i])) &&
            ftruncate(copies[i], 0) != 0)
            die(EXIT_REFUSED, "cannot write to %s: %m", request->batch->directory);
        if (file >= 0) close(file);
    }
    if (missing_path != NULL) die(EXIT_REFUSED, "%s disappeared before it could be copied", missing_path);
}

/*
 * A copy of a file that another process is writing would be inconsistent. All files are therefore locked
 * first, and are checked for changes after the last copy. Even a read lock prevents the copy: the lock may be
 * the job's own, and a restarted job would rely on a lock that it no longer holds.
 */
void snapshot_files(const SizedFiles *request) {
    static struct {
        const char *path;
        int fd;
        struct stat file_stat;
    } sources[MAX_FILES];
    int copies[MAX_FILES];
    open_copies(request->batch, request->n_files, O_WRONLY | O_CREAT | O_EXCL, copies);
    drop_to_user(request->batch->user);
    for (size_t i = 0; i < request->n_files; i++) {
        if (copies[i] < 0) die(EXIT_REFUSED, "cannot write to %s", request->batch->directory);
        sources[i].path = request->files[i]->path;
        sources[i].fd = open_held_file(sources[i].path, request->files[i]->inode, &sources[i].file_stat);
        if (sources[i].fd < 0) die(EXIT_REFUSED, "%s: %m", sources[i].path);
        struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
        if (fcntl(sources[i].fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK)
            die(EXIT_REFUSED, "%s is locked", sources[i].path);
        if (!lock_whole_file(sources[i].fd, F_RDLCK) ||
            (uint64_t)sources[i].file_stat.st_size != request->files[i]->size_bytes)
            die(EXIT_REFUSED, "another process is writing to %s", sources[i].path);
    }
    for (size_t i = 0; i < request->n_files; i++) {
        ssize_t count = 0;
        off_t left = sources[i].file_stat.st_size;
        while (left > 0 && (count = sendfile(copies[i], sources[i].fd, NULL, (size_t)left)) > 0)
            left -= count;
        if (count < 0) die(EXIT_REFUSED, "%s: %m", sources[i].path);
    }
    for (size_t i = 0; i < request->n_files; i++)
        if (!is_unchanged_since_stat(sources[i].fd, &sources[i].file_stat))
            die(EXIT_REFUSED, "another process is writing to %s", sources[i].path);
}

void recreate_files(const FileRecreation *request) {
    int copies[MAX_FILES];
    open_copies(request->batch, request->n_files, O_RDONLY, copies);
    int access_list = open_access_list(request->batch, O_RDONLY);
    drop_to_user(request->batch->user);
    umask(0);
    for (size_t i = 0; i < request->n_files; i++) {
        const RecreatedFile *wanted = request->files[i];
        struct stat backup_stat, created_stat;
        struct file_access access;
        if (read(access_list, &access, sizeof access) != sizeof access) access.is_known = false;
        const mode_t mode = wanted->mode & 0777;
        if (copies[i] < 0 || fstat(copies[i], &backup_stat) != 0 ||
            (uint64_t)backup_stat.st_size < wanted->size_bytes)
            continue;
        int file = open_expected_file(wanted->path, O_WRONLY | O_CREAT | O_EXCL, mode & S_IRWXU,
                                      &created_stat); /* never overwrites an existing file */
        if (file >= 0) restore_access(file, &access, mode);
        if (file >= 0 && !copy_contents(copies[i], file)) warn("cannot recreate %s: %m", wanted->path);
        if (file >= 0) close(file);
    }
}

void flush_files(const FileFlush *request) {
    require_entries(request->n_paths);
    drop_to_user(request->user);
    for (size_t i = 0; i < request->n_paths; i++) {
        const char *path = request->paths[i];
        struct stat file_stat;
        /* Prefer reading, because inotify reports the close of a writable descriptor as a finished write. */
        int file = open_expected_file(path, O_RDONLY, 0, &file_stat);
        if (file < 0 && errno == EACCES) file = open_expected_file(path, O_WRONLY, 0, &file_stat);
        if (file < 0) continue;
        if (fdatasync(file) != 0 && errno != EINVAL) die(EXIT_REFUSED, "cannot flush %s: %m", path);
        close(file);
    }
}

/* Exits unless the file at `path` starts with the first `size` bytes of the backup `copy`. */
static void verify_prefix(const char *path, int copy, off_t size) {
    static char expected[BLOCK_BYTES], found[BLOCK_BYTES];
    struct stat file_stat;
    int file = open_expected_file(path, O_RDONLY, 0, &file_stat);
    if (file < 0) die(EXIT_REFUSED, "cannot open %s: %m", path);
    while (size > 0) {
        ssize_t count = read(file, found, size < BLOCK_BYTES ? (size_t)size : BLOCK_BYTES);
        if (count < 0 || read(copy, expected, (size_t)count) != count)
            die(EXIT_REFUSED, "cannot compare %s with its backup: %m", path);
        if (count == 0 || memcmp(expected, found, (size_t)count) != 0)
            die(EXIT_REFUSED, "%s was rewritten after the checkpoint", path);
        size -= count;
    }
    close(file);
}

void verify_files(const SizedFiles *request) {
    int copies[MAX_FILES];
    open_copies(request->batch, request->n_files, O_RDONLY, copies);
    drop_to_user(request->batch->user);
    for (size_t i = 0; i < request->n_files; i++) {
        struct stat file_stat, backup_stat;
        const char *path = request->files[i]->path;
        const uint64_t wanted_size = request->files[i]->size_bytes;
        const off_t size = wanted_size > INT64_MAX ? INT64_MAX : (off_t)wanted_size;
        if (size == 0 || lstat(path, &file_stat) != 0) continue; /* CRIU reports a missing file */
        if (file_stat.st_size < size)
            die(EXIT_REFUSED, "%s is shorter than at the checkpoint (%lld bytes instead of %lld)", path,
                (long long)file_stat.st_size, (long long)size);
        if (copies[i] >= 0 && fstat(copies[i], &backup_stat) == 0 && backup_stat.st_size >= size)
            verify_prefix(path, copies[i], size);
    }
}
