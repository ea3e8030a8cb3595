/*
 * The `save-temporary` command of krg-user-files, which archives temporary files while a job (a periodically
 * checkpointed process tree) is frozen. The job need not have these files open: a compiler, for example, has
 * none open between two steps. Nothing records which process created a file, so the archive takes the files
 * that the user has created since the job started. At a restart, temp-restore.c determines which of the files
 * belong to the job.
 */
#include "lib/errors.h"
#include "lib/file-btime.h"
#include "user-files/temp-files.h"
#include "user-files/user-files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The work is bounded because the job stays frozen meanwhile, and other users can fill /tmp with names. */
enum { MAX_SCANNED_ENTRIES = 8192, MAX_BYTES = 16 << 20, FILE_COST_BYTES = 16 << 10 };

static struct candidate {
    char *path;
    int directory_fd; /* the parent directory */
    struct stat file;
    long long cost_bytes;
} candidates[MAX_TEMP_FILES - 1]; /* one archive entry is reserved for $TMPDIR itself */
static size_t candidate_count;
static int archive;
static int scan_budget;

/*
 * Opens a file without following links or crossing into another mount, which might hang. Returns -1 unless
 * the user owns the file.
 */
static int open_owned(int directory, const char *name, int flags, struct stat *file) {
    struct open_how how = {.flags = (unsigned)(flags | O_NOFOLLOW | O_CLOEXEC),
                           .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    int fd = (int)syscall(SYS_openat2, directory, name, &how, sizeof how);
    if (fd < 0 || (fstat(fd, file) == 0 && file->st_uid == geteuid())) return fd;
    close(fd);
    return -1;
}

/*
 * Returns the name of the next entry that the user owns and whose type can be archived. Returns NULL at the
 * end of the directory, or when the scan budget is exhausted.
 */
static const char *next_owned_entry(DIR *directory, struct stat *file) {
    for (const struct dirent *at; (at = readdir(directory)) != NULL && scan_budget-- > 0;) {
        if (strcmp(at->d_name, ".") == 0 || strcmp(at->d_name, "..") == 0) continue;
        int fd = open_owned(dirfd(directory), at->d_name, O_PATH, file);
        if (fd < 0) continue;
        close(fd);
        if (S_ISREG(file->st_mode) || S_ISDIR(file->st_mode) || S_ISLNK(file->st_mode) ||
            S_ISFIFO(file->st_mode))
            return at->d_name;
    }
    return NULL;
}

static DIR *open_directory(int parent, const char *name, int depth) {
    struct stat file;
    int fd = depth < MAX_DEPTH ? open_owned(parent, name, O_RDONLY | O_DIRECTORY, &file) : -1;
    return fd < 0 ? NULL : fdopendir(fd);
}

/*
 * Whether the path occurs in the job's environment, like a Kerberos ticket file or the shell's previous
 * directory. Such a file is not archived. temp-restore.c assumes that a file belongs to the job if the job's
 * memory contains the file's path, but an inherited path is in memory whoever created the file.
 */
static bool is_inherited(const char *path, char *const *environment) {
    for (; *environment != NULL; environment++)
        for (const char *at = *environment; (at = strstr(at + 1, path)) != NULL;)
            if (strchr("=: ", at[-1]) != NULL && strchr("/: ,;", at[strlen(path)]) != NULL) return true;
    return false;
}

static void scan_directory(DIR *directory, const char *directory_path, int64_t since_ms,
                           char *const *environment) {
    struct stat file;
    scan_budget = MAX_SCANNED_ENTRIES;
    for (const char *name; directory != NULL && (name = next_owned_entry(directory, &file)) != NULL;) {
        char *path;
        /* Fall back to the ctime if the file system does not record birth times. */
        int64_t created_ns = file_btime_ns(dirfd(directory), name)
                                 ?: file.st_ctim.tv_sec * 1000000000LL + file.st_ctim.tv_nsec;
        if (created_ns / 1000000 < since_ms || asprintf(&path, "%s/%s", directory_path, name) < 0) continue;
        if (candidate_count == sizeof candidates / sizeof *candidates) scan_budget = -1;
        else if (!is_inherited(path, environment))
            candidates[candidate_count++] =
                (struct candidate){.path = path, .directory_fd = dirfd(directory), .file = file};
    }
    if (scan_budget < 0)
        warn("%s has too many entries: some temporary files were not copied", directory_path);
}

/*
 * Returns the cost of archiving a file or directory, in bytes. A result above MAX_BYTES means that archiving
 * is impossible.
 */
static long long measure_cost(int parent, const char *name, const struct stat *file, int depth) {
    struct stat inner;
    long long bytes = FILE_COST_BYTES + (S_ISREG(file->st_mode) ? file->st_size : 0);
    if (!S_ISDIR(file->st_mode)) return bytes;
    DIR *directory = open_directory(parent, name, depth);
    if (directory == NULL) return MAX_BYTES + 1;
    for (const char *next; bytes <= MAX_BYTES && (next = next_owned_entry(directory, &inner)) != NULL;)
        bytes += measure_cost(dirfd(directory), next, &inner, depth + 1);
    closedir(directory);
    return scan_budget < 0 ? MAX_BYTES + 1 : bytes;
}

static int compare_by_cost(const void *left, const void *right) {
    long long difference =
        ((const struct candidate *)left)->cost_bytes - ((const struct candidate *)right)->cost_bytes;
    return (difference > 0) - (difference < 0);
}

static void append_to_archive(const void *bytes, size_t size) {
    if (write(archive, bytes, size) != (ssize_t)size)
        die(EXIT_REFUSED, "not enough space to copy the temporary files");
}

static off_t end_of_archive(void) {
    return lseek(archive, 0, SEEK_CUR);
}

static bool archive_entry(int parent, const char *name, const char *archived_name, const struct stat *file,
                          int depth);

static bool archive_directory(int parent, const char *name, int depth) {
    struct stat inner;
    DIR *directory = open_directory(parent, name, depth);
    if (directory == NULL) return false;
    bool ok = true;
    for (const char *next; ok && (next = next_owned_entry(directory, &inner)) != NULL;)
        ok = archive_entry(dirfd(directory), next, next, &inner, depth + 1);
    closedir(directory);
    return ok && scan_budget >= 0;
}

static bool archive_contents(int parent, const char *name, const struct stat *file, int depth) {
    char target[PATH_MAX];
    struct stat now;
    if (S_ISFIFO(file->st_mode)) return true;
    if (S_ISDIR(file->st_mode)) return archive_directory(parent, name, depth);
    if (S_ISLNK(file->st_mode)) {
        ssize_t length = readlinkat(parent, name, target, sizeof target);
        if (length > 0) append_to_archive(target, (size_t)length);
        return length > 0;
    }
    /* Check again: since the scan, the user may have enlarged the file or replaced the file with a FIFO. */
    int fd = open_owned(parent, name, O_RDONLY | O_NONBLOCK | O_NOCTTY, &now);
    bool complete = fd >= 0 && S_ISREG(now.st_mode) && now.st_size <= MAX_BYTES - end_of_archive() &&
                    sendfile(archive, fd, NULL, (size_t)now.st_size) == now.st_size;
    if (fd >= 0) close(fd);
    return complete;
}

static void write_entry_header(struct entry entry, const char *archived_name) {
    entry.name_bytes = (uint32_t)strlen(archived_name);
    append_to_archive(&entry, sizeof entry);
    append_to_archive(archived_name, entry.name_bytes);
}

/* Appends one entry with its contents. After a false result, the archive ends in an incomplete entry. */
static bool archive_entry(int parent, const char *name, const char *archived_name, const struct stat *file,
                          int depth) {
    off_t header_offset = end_of_archive();
    write_entry_header((struct entry){.mode = file->st_mode, .modified = file->st_mtim}, archived_name);
    off_t contents = end_of_archive();
    if (!archive_contents(parent, name, file, depth)) return false;
    uint64_t bytes = (uint64_t)(end_of_archive() - contents);
    return pwrite(archive, &bytes, sizeof bytes, header_offset + (off_t)offsetof(struct entry, bytes)) ==
           sizeof bytes;
}

/*
 * Archives each directory completely or not at all, because a job that finds half a directory might finish
 * with a wrong result. The smallest candidates go first, so that one large file of another program cannot use
 * up the whole budget.
 */
static void archive_candidates(void) {
    long long left_bytes = MAX_BYTES;
    int too_large = 0;
    scan_budget = MAX_SCANNED_ENTRIES;
    for (struct candidate *at = candidates; at < candidates + candidate_count; at++)
        at->cost_bytes = measure_cost(at->directory_fd, strrchr(at->path, '/') + 1, &at->file, 0);
    qsort(candidates, candidate_count, sizeof *candidates, compare_by_cost);
    scan_budget = MAX_SCANNED_ENTRIES;
    for (const struct candidate *at = candidates; at < candidates + candidate_count; at++) {
        off_t header_offset = end_of_archive();
        bool fits = at->cost_bytes <= left_bytes;
        if (fits) left_bytes -= at->cost_bytes;
        if (fits && archive_entry(at->directory_fd, strrchr(at->path, '/') + 1, at->path, &at->file, 0))
            continue;
        if (ftruncate(archive, header_offset) != 0 || lseek(archive, header_offset, SEEK_SET) < 0)
            die(EXIT_REFUSED, "%m");
        write_entry_header((struct entry){0}, at->path);
        too_large++;
    }
    if (too_large > 0)
        warn("%d of the user's temporary files or directories are too large to copy", too_large);
}

/* Returns $TMPDIR without trailing slashes, or NULL if the environment has no usable value. */
static char *find_tmpdir(char *const *environment) {
    static const char NAME[] = "TMPDIR=/";
    while (*environment != NULL && strncmp(*environment, NAME, strlen(NAME)) != 0) environment++;
    char *directory_path = *environment == NULL ? NULL : strdup(strchr(*environment, '/'));
    if (directory_path == NULL || strlen(directory_path) >= PATH_MAX - NAME_MAX - 1) return NULL;
    for (char *end = directory_path + strlen(directory_path); end > directory_path && end[-1] == '/';)
        *--end = '\0';
    return directory_path[0] == '\0' ? NULL : directory_path;
}

/*
 * Follows no symbolic links, because an untrusted remote node could create links to files that were not
 * exported to that node.
 */
static void scan_tmpdir(const char *directory_path, int64_t since_ms, char *const *environment) {
    struct stat file;
    struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS};
    int fd = (int)syscall(SYS_openat2, AT_FDCWD, directory_path, &how, sizeof how);
    if (fd < 0 && errno == ELOOP) warn("$TMPDIR was not copied: its path contains a symbolic link");
    if (fd < 0 || fstat(fd, &file) != 0) return;
    scan_directory(fdopendir(fd), directory_path, since_ms, environment);
    /* Record the directory even if it is empty, because the job will create more files there. */
    if (file.st_uid == geteuid()) write_entry_header((struct entry){.mode = file.st_mode}, directory_path);
}

void archive_temp_files(char *user, const char *path, int64_t since_ms, char *const *args) {
    char *const *environment = args;
    while (*environment != NULL && (*environment)[0] == '/') environment++;
    const char *tmpdir = find_tmpdir(environment);
    archive = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (archive < 0) die(EXIT_REFUSED, "cannot write to %s: %m", path);
    drop_to_user(user);
    for (char *const *directory_path = args; directory_path < environment; directory_path++) {
        scan_directory(opendir(*directory_path), *directory_path, since_ms, environment);
        if (tmpdir != NULL && strcmp(tmpdir, *directory_path) == 0) tmpdir = NULL;
    }
    if (tmpdir != NULL) scan_tmpdir(tmpdir, since_ms, environment);
    archive_candidates();
}
