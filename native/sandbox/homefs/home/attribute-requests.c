/*
 * FUSE handlers for file metadata: attributes, access checks, symbolic links, statfs and extended attributes.
 * Part of the homefs file server, which runs on the home node with the user's credentials. See replies.h for
 * the handlers' calling convention.
 */
#include "sandbox/homefs/home/attribute-requests.h"

#include "sandbox/common/homefs-path.h"
#include "sandbox/homefs/home/busy-programs.h"
#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/entries.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/page-twins.h"
#include "sandbox/homefs/home/proc-path.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

static int reply_with_attributes(struct request *request, int fd) {
    struct fuse_attr_out *out = (void *)request->reply->body;
    int error = make_attributes(out, fd, (uint32_t)request->in.nodeid);
    return error < 0 ? error : (int)sizeof *out;
}

int do_getattr(struct request *request) {
    const struct fuse_getattr_in *in = (const void *)request->argument;
    bool by_handle = (in->getattr_flags & FUSE_GETATTR_FH) != 0;
    int file = by_handle ? pin_handle(in->fh) : pin_node(request->in.nodeid);
    if (file < 0) return file;
    int result = reply_with_attributes(request, file);
    if (by_handle) unpin_handle(in->fh);
    else unpin_node(request->in.nodeid);
    return result;
}

static int change_size(const struct fuse_setattr_in *in, uint32_t tree_pid, int fd) {
    if ((in->valid & FATTR_FH) == 0) {
        log_overwrite(tree_pid, fd, in->size, END_OF_FILE);
        int result, attempts = 0;
        do result = truncate(proc_path(fd), (off_t)in->size);
        while (result != 0 && errno == ETXTBSY && await_busy_file(&attempts));
        return result;
    }
    int file = pin_handle(in->fh);
    if (file < 0) return errno = -file, -1;
    log_overwrite(tree_pid, file, in->size, END_OF_FILE);
    int result = ftruncate(file, (off_t)in->size);
    unpin_handle(in->fh);
    return result;
}

static struct timespec time_to_set(uint32_t valid, uint32_t given, uint32_t now, uint64_t s, uint32_t ns) {
    if ((valid & given) == 0) return (struct timespec){0, UTIME_OMIT};
    return (struct timespec){(time_t)s, (valid & now) != 0 ? UTIME_NOW : (long)ns};
}

/*
 * Applies a request that names no attribute. The kernel sends such a request for chown(-1, -1), which updates
 * the ctime and clears the setuid and setgid bits. The kernel also sends one before a write to a setuid file.
 * That write must succeed for a user who does not own the file, so EPERM is ignored.
 */
static int change_no_attribute(int fd) {
    return fchownat(fd, "", (uid_t)-1, (gid_t)-1, AT_EMPTY_PATH) == 0 || errno == EPERM ? 0 : -1;
}

/* Applies a FUSE_SETATTR request. Returns 0, or -1 with errno. */
static int change_attributes(const struct fuse_setattr_in *in, uint32_t tree_pid, int fd) {
    if ((in->valid & (FATTR_MODE | FATTR_UID | FATTR_GID | FATTR_SIZE | FATTR_ATIME | FATTR_MTIME)) == 0)
        return change_no_attribute(fd);
    uid_t uid = (in->valid & FATTR_UID) != 0 ? in->uid : (uid_t)-1;
    gid_t gid = (in->valid & FATTR_GID) != 0 ? in->gid : (gid_t)-1;
    if ((in->valid & (FATTR_UID | FATTR_GID)) != 0 && fchownat(fd, "", uid, gid, AT_EMPTY_PATH) != 0)
        return -1;
    if ((in->valid & FATTR_MODE) != 0 && chmod(proc_path(fd), in->mode & 07777) != 0) return -1;
    if ((in->valid & FATTR_SIZE) != 0 && change_size(in, tree_pid, fd) != 0) return -1;
    if ((in->valid & (FATTR_ATIME | FATTR_MTIME)) == 0) return 0;
    const struct timespec times[2] = {
        time_to_set(in->valid, FATTR_ATIME, FATTR_ATIME_NOW, in->atime, in->atimensec),
        time_to_set(in->valid, FATTR_MTIME, FATTR_MTIME_NOW, in->mtime, in->mtimensec)};
    return utimensat(fd, "", times, AT_EMPTY_PATH);
}

int do_setattr(struct request *request) {
    const struct fuse_setattr_in *in = (const void *)request->argument;
    int fd = pin_node(request->in.nodeid);
    if (fd < 0) return fd;
    uint32_t changes = in->valid & (FATTR_SIZE | FATTR_MTIME);
    if (changes == FATTR_MTIME) log_time_change(request->in.pid, fd);
    int result =
        change_attributes(in, request->in.pid, fd) != 0 ? -errno : reply_with_attributes(request, fd);
    if (result >= 0 && (changes & FATTR_SIZE) != 0) record_zeroed(request->in.nodeid, in->size, INT64_MAX);
    if (changes != 0) finish_file_change(request->in.pid, fd);
    unpin_node(request->in.nodeid);
    return result;
}

int do_readlink(struct request *request) {
    int fd = pin_node(request->in.nodeid);
    if (fd < 0) return fd;
    ssize_t length = readlinkat(fd, "", request->reply->body, PATH_MAX);
    int result = length < 0 ? -errno : (int)length;
    unpin_node(request->in.nodeid);
    return result;
}

int do_access(struct request *request) {
    const struct fuse_access_in *in = (const void *)request->argument;
    int fd = pin_node(request->in.nodeid);
    if (fd < 0) return fd;
    int result = syscall(SYS_faccessat2, fd, "", in->mask, AT_EMPTY_PATH | AT_EACCESS) != 0 ? -errno : 0;
    unpin_node(request->in.nodeid);
    return result;
}

int do_statfs(struct request *request) {
    struct fuse_statfs_out *out = (void *)request->reply->body;
    struct statfs system;
    int fd = pin_node(request->in.nodeid);
    if (fd < 0) return fd;
    int result = fstatfs(fd, &system) != 0 ? -errno : (int)sizeof *out;
    unpin_node(request->in.nodeid);
    *out = (struct fuse_statfs_out){.st = {.blocks = system.f_blocks,
                                           .bfree = system.f_bfree,
                                           .bavail = system.f_bavail,
                                           .files = system.f_files,
                                           .ffree = system.f_ffree,
                                           .bsize = (uint32_t)system.f_bsize,
                                           .namelen = (uint32_t)system.f_namelen,
                                           .frsize = (uint32_t)system.f_frsize}};
    return result;
}

int do_setxattr(struct request *request) {
    /* The request has the short, compatible layout, because do_init() does not ask for FUSE_SETXATTR_EXT. */
    const struct fuse_setxattr_in *in = (const void *)request->argument;
    const char *value = request->name + strlen(request->name) + 1;
    if (value > request->argument + request->size ||
        in->size > (size_t)(request->argument + request->size - value))
        return -EINVAL;
    int fd = pin_node(request->in.nodeid);
    if (fd < 0) return fd;
    int result = setxattr(proc_path(fd), request->name, value, in->size, (int)in->flags) != 0 ? -errno : 0;
    unpin_node(request->in.nodeid);
    return request->is_in_doubt && result == -EEXIST ? 0 : result;
}

/* Answers the query of sandbox/common/homefs-path.h. Reports only a path under which this server serves the
 * file. */
static int report_path(struct request *request, size_t capacity) {
    const char *suffix = request->name + strlen(HOMEFS_PATH_XATTR);
    uint64_t id = suffix[0] == '.' ? strtoull(suffix + 1, NULL, 16) : request->in.nodeid;
    char path[PATH_MAX];
    struct stat file, named;
    int fd = pin_node(id);
    if (fd < 0) return fd;
    ssize_t length = readlink(proc_path(fd), path, sizeof path - 1);
    path[length > 0 ? length : 0] = '\0';
    bool is_found = path[0] == '/' && fstat(fd, &file) == 0 && lstat(path, &named) == 0 &&
                    named.st_dev == file.st_dev && named.st_ino == file.st_ino;
    unpin_node(id);
    if (!is_found) return -ENODATA;
    if ((size_t)length > capacity) return -ERANGE;
    memcpy(request->reply->body, path, (size_t)length);
    return (int)length;
}

static bool is_acl_name(const char *name) {
    return strcmp(name, "system.posix_acl_access") == 0 || strcmp(name, "system.posix_acl_default") == 0;
}

/* Handles FUSE_GETXATTR and FUSE_LISTXATTR. A request with size 0 asks only for the length of the result. */
int do_getxattr(struct request *request) {
    const struct fuse_getxattr_in *in = (const void *)request->argument;
    size_t capacity = in->size < XATTR_SIZE_MAX ? in->size : XATTR_SIZE_MAX;
    char *body = request->reply->body;
    if (request->in.opcode == FUSE_GETXATTR && is_path_query(request->name))
        return report_path(request, capacity);
    int fd = pin_node(request->in.nodeid);
    if (fd < 0) return fd;
    ssize_t length = request->in.opcode == FUSE_GETXATTR
                         ? getxattr(proc_path(fd), request->name, body, capacity)
                         : listxattr(proc_path(fd), body, capacity);
    int result = length < 0 ? -errno : (int)length;
    unpin_node(request->in.nodeid);
    /* The remote kernel reads the ACL in each permission check, and would fail the check with this error. */
    if (result == -EOPNOTSUPP && request->in.opcode == FUSE_GETXATTR && is_acl_name(request->name))
        return -ENODATA;
    if (result < 0 || capacity > 0) return result;
    *(struct fuse_getxattr_out *)(void *)body = (struct fuse_getxattr_out){.size = (uint32_t)result};
    return (int)sizeof(struct fuse_getxattr_out);
}

int do_removexattr(struct request *request) {
    int fd = pin_node(request->in.nodeid);
    if (fd < 0) return fd;
    int result = removexattr(proc_path(fd), request->name) != 0 ? -errno : 0;
    unpin_node(request->in.nodeid);
    return request->is_in_doubt && result == -ENODATA ? 0 : result;
}
