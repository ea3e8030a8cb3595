/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. Handles files that CRIU could not otherwise
 * locate: POSIX semaphores, renamed and watched files on homefs, files mapped from nested overlay mounts, the
 * files of Unix sockets, and files below a directory that the user may not search.
 */
#include "base/system/no-libc.h"
#include "migration/preload/skip.h"
#include "sandbox/common/homefs-path.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/memfd.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/un.h>

__attribute__((visibility("default"))) ssize_t readlink(const char *path, char *link, size_t size);

#define MAP_FILES_DIR "/proc/self/map_files/"
static const char SHM_DIR[] = "/dev/shm/", DELETED[] = " (deleted)", FD_DIR[] = "/proc/self/fd/";
enum {
    SHM_DIR_BYTES = sizeof SHM_DIR - 1,
    DELETED_BYTES = sizeof DELETED - 1,
    LIST_BYTES = 8192,
    MAX_PATH = 4096
};

/* A directory entry as returned by getdents64(2). */
struct entry {
    uint64_t inode;
    int64_t offset;
    uint16_t size;
    uint8_t type;
    char name[];
};

static bool bytes_equal(const char *a, const char *b, size_t size) {
    for (size_t i = 0; i < size; i++)
        if (a[i] != b[i]) return false;
    return true;
}

/*
 * Searches /dev/shm for the inode and writes the file's name, without a NUL, to `name`. Returns the length,
 * or 0 if the inode is not found.
 */
static size_t find_shm_name(uint64_t inode, char *name, size_t size) {
    static _Alignas(struct entry) char list[LIST_BYTES];
    long directory = preload_syscall(SYS_open, (long)SHM_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0, 0),
         count;
    size_t length = 0;
    if (directory < 0) return 0;
    while (length == 0 &&
           (count = preload_syscall(SYS_getdents64, directory, (long)list, sizeof list, 0)) > 0)
        for (long at = 0; at < count && length == 0; at += ((struct entry *)(list + at))->size) {
            const struct entry *entry = (struct entry *)(list + at);
            if (entry->inode != inode) continue;
            for (; entry->name[length] != '\0' && length < size; length++) name[length] = entry->name[length];
        }
    preload_syscall(SYS_close, directory, 0, 0, 0);
    return length;
}

static bool is_in_sandbox(void) {
    return preload_getenv("KRG_SANDBOX=") != NULL;
}

static bool leads_to(const char *path, const struct stat *file) {
    struct stat named;
    return preload_syscall(SYS_lstat, (long)path, (long)&named, 0, 0) == 0 && named.st_dev == file->st_dev &&
           named.st_ino == file->st_ino;
}

/*
 * If the descriptor `path` is a file on homefs that was renamed on the home node, replaces the `length` bytes
 * of `link` with the current path. Returns the length of `link`.
 */
static ssize_t follow_rename(const char *path, char *link, ssize_t length, size_t size) {
    char current[MAX_PATH];
    struct stat file;
    if (length <= 0 || (size_t)length >= size || link[0] != '/' || !is_in_sandbox() ||
        !bytes_equal(path, FD_DIR, sizeof FD_DIR - 1) ||
        preload_syscall(SYS_stat, (long)path, (long)&file, 0, 0) != 0 || file.st_nlink == 0)
        return length;
    link[length] = '\0';
    if (leads_to(link, &file)) return length;
    long count =
        preload_syscall(SYS_getxattr, (long)path, (long)HOMEFS_PATH_XATTR, (long)current, sizeof current - 1);
    if (count <= 0 || (size_t)count >= size) return length;
    current[count] = '\0';
    if (!leads_to(current, &file)) return length;
    for (long at = 0; at <= count; at++) ((volatile char *)link)[at] = current[at]; /* no memcpy() */
    return count;
}

long open_homefs_handle(int mount, const void *handle) {
    /* The layout of struct file_handle, with the handle that FUSE encodes. */
    const struct {
        uint32_t size, type, node_high, node_low;
    } *fuse = handle;
    char name[] = HOMEFS_PATH_XATTR ".00000000", path[MAX_PATH];
    if (!is_in_sandbox() || fuse->size < 2 * sizeof(uint32_t) || fuse->node_high != 0) return -ESTALE;
    for (size_t digit = 0; digit < 8; digit++)
        name[sizeof name - 2 - digit] = "0123456789abcdef"[fuse->node_low >> 4 * digit & 15];
    long length = preload_syscall(SYS_fgetxattr, mount, (long)name, (long)path, sizeof path - 1);
    if (length <= 0) return -ESTALE;
    path[length] = '\0';
    return preload_syscall(SYS_open, (long)path, O_PATH | O_NOFOLLOW | O_CLOEXEC, 0, 0);
}

static int examined_fd = -1; /* the last descriptor whose path CRIU has read */

static void note_examined_descriptor(const char *path) {
    if (!bytes_equal(path, FD_DIR, sizeof FD_DIR - 1)) return;
    examined_fd = 0;
    for (path += sizeof FD_DIR - 1; *path >= '0' && *path <= '9'; path++)
        examined_fd = examined_fd * 10 + (*path - '0');
}

/* Whether `path`, which CRIU writes as "./PATH", is the kernel's name of `examined_fd`, and is not deleted.
 */
static bool names_examined_file(const char *path) {
    char name[PRELOAD_PATH_BYTES], link[MAX_PATH];
    if (examined_fd < 0 || path[0] != '.') return false;
    const long length =
        preload_syscall(SYS_readlink, (long)preload_fd_path(name, examined_fd), (long)link, sizeof link, 0);
    return length > 0 && bytes_equal(path + 1, link, (size_t)length) && path[1 + length] == '\0' &&
           !(length > DELETED_BYTES && bytes_equal(link + length - DELETED_BYTES, DELETED, DELETED_BYTES));
}

/*
 * CRIU verifies that the path of each open file leads to that file. A user's CRIU cannot do so for a file
 * that root has opened below a private directory. Root verifies such a path when it reopens the file.
 */
__attribute__((visibility("default"))) int fstatat64(int directory, const char *path, struct stat64 *status,
                                                     int flags) {
    long result = preload_syscall(SYS_newfstatat, directory, (long)path, (long)status, flags);
    if (result == -EACCES && !is_in_sandbox() && names_examined_file(path))
        result = preload_syscall(SYS_fstat, examined_fd, (long)status, 0, 0);
    return (int)preload_set_errno(result);
}

/*
 * Returns the current name of a renamed file to CRIU. sem_open(3), for example, creates a semaphore under a
 * temporary name, and the kernel keeps reporting that name as deleted.
 */
ssize_t readlink(const char *path, char *link, size_t size) {
    struct stat file;
    note_examined_descriptor(path);
    ssize_t length = preload_set_errno(preload_syscall(SYS_readlink, (long)path, (long)link, (long)size, 0));
    bool is_renamed = length > SHM_DIR_BYTES + DELETED_BYTES && bytes_equal(link, SHM_DIR, SHM_DIR_BYTES) &&
                      bytes_equal(link + length - DELETED_BYTES, DELETED, DELETED_BYTES) &&
                      preload_syscall(SYS_stat, (long)path, (long)&file, 0, 0) == 0 && file.st_nlink > 0;
    size_t name_length =
        is_renamed ? find_shm_name(file.st_ino, link + SHM_DIR_BYTES, size - SHM_DIR_BYTES) : 0;
    return name_length == 0 ? follow_rename(path, link, length, size)
                            : (ssize_t)(SHM_DIR_BYTES + name_length);
}

static char *append_hex(char *at, unsigned long number) {
    if (number > 15) at = append_hex(at, number >> 4);
    *at = "0123456789abcdef"[number & 15];
    return at + 1;
}

/*
 * Whether the kernel shows a mapping of `fd` as `file`. Equal attributes would prove nothing: in a private
 * mount namespace, a user chooses a file's path, inode number, mode, size and times.
 */
static bool maps_as(long fd, const struct stat *file) {
    enum { PAGE_BYTES = 4096 };
    static char path[64] = MAP_FILES_DIR;
    struct stat mapped;
    const long start =
        preload_syscall6(SYS_mmap, (const long[6]){0, PAGE_BYTES, PROT_NONE, MAP_PRIVATE, fd, 0});
    if (start < 0) return false;
    char *separator = append_hex(path + sizeof MAP_FILES_DIR - 1, (unsigned long)start);
    *separator = '-';
    *append_hex(separator + 1, (unsigned long)start + PAGE_BYTES) = '\0';
    const long result = preload_syscall(SYS_stat, (long)path, (long)&mapped, 0, 0);
    preload_syscall(SYS_munmap, start, PAGE_BYTES, 0, 0);
    return result == 0 && mapped.st_dev == file->st_dev && mapped.st_ino == file->st_ino;
}

int reopen_on_visible_mount(int fd) {
    static dev_t verified_device; /* last device that needed no fixup */
    char path[PRELOAD_PATH_BYTES], name[MAX_PATH];
    struct stat file, named;
    if (preload_syscall(SYS_fstat, fd, (long)&file, 0, 0) != 0 || file.st_dev == verified_device) return fd;
    long length =
        preload_syscall(SYS_readlink, (long)preload_fd_path(path, fd), (long)name, sizeof name - 1, 0);
    if (length <= 0 || name[0] != '/') return fd;
    name[length] = '\0';
    long named_fd = preload_syscall(SYS_open, (long)name, O_PATH | O_NOFOLLOW | O_CLOEXEC, 0, 0),
         reopened = -1;
    if (named_fd < 0) return fd;
    bool is_found = preload_syscall(SYS_fstat, named_fd, (long)&named, 0, 0) == 0;
    if (is_found && named.st_dev == file.st_dev) verified_device = file.st_dev;
    else if (is_found && S_ISREG(named.st_mode) && named.st_ino == file.st_ino)
        reopened =
            preload_syscall(SYS_open, (long)preload_fd_path(path, (int)named_fd), O_RDONLY | O_CLOEXEC, 0, 0);
    preload_syscall(SYS_close, named_fd, 0, 0, 0);
    if (reopened < 0) return fd;
    const bool is_same = maps_as(reopened, &file);
    preload_syscall(SYS_close, is_same ? fd : reopened, 0, 0, 0);
    return is_same ? (int)reopened : fd;
}

/* CRIU records the owner and mode of the result, so a link or another file in the socket's place is rejected.
 */
static long open_socket_path(const char *path) {
    struct stat file;
    const long fd = preload_syscall(SYS_open, (long)path, O_PATH | O_NOFOLLOW | O_CLOEXEC, 0, 0);
    if (fd < 0 || (preload_syscall(SYS_fstat, fd, (long)&file, 0, 0) == 0 && S_ISSOCK(file.st_mode)))
        return fd;
    preload_syscall(SYS_close, fd, 0, 0, 0);
    return -ENOENT;
}

long open_socket_file(int fd) {
    struct sockaddr_un address = {0}, peer;
    socklen_t size = sizeof address - 1;
    int type = 0;
    if (preload_syscall(SYS_getsockname, fd, (long)&address, (long)&size, 0) != 0) return -EPERM;
    const long file = address.sun_path[0] == '/' ? open_socket_path(address.sun_path) : -EPERM;
    preload_syscall5(SYS_getsockopt, fd, SOL_SOCKET, SO_TYPE, (long)&type, (long)&(socklen_t){sizeof type});
    if (file >= 0 || (type == SOCK_DGRAM && file != -ENOENT) ||
        preload_syscall(SYS_getpeername, fd, (long)&peer, (long)&size, 0) != 0)
        return file;
    /*
     * An accepted connection keeps the path of its listener, whose file may be deleted or out of reach. The
     * agent removes that path from the image, so any deleted file will do whose name ends with the path.
     */
    char name[1 + sizeof address.sun_path];
    name[0] = '/';
    for (size_t i = 0; i < sizeof address.sun_path; i++)
        ((volatile char *)name)[1 + i] = address.sun_path[i]; /* no memcpy() */
    return preload_syscall(SYS_memfd_create, (long)name, MFD_CLOEXEC, 0, 0);
}
