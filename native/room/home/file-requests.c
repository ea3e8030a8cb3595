/* Requests that open files and use open ones. */
#include "room/home/appended.h"
#include "room/home/changes.h"
#include "room/home/contents.h"
#include "room/home/handles.h"
#include "room/home/locks.h"
#include "room/home/nodes.h"
#include "room/home/requests.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

/* Not O_APPEND: what programs write through mappings comes over the same open file, and has its place. */
int flags_to_open(uint32_t flags) {
    return (int)flags & (O_ACCMODE | O_TRUNC | O_SYNC | O_DSYNC | O_NOATIME);
}

/* Whether what was read of it before still holds. Where nobody tells of changes it is as with NFS: what
 * others have written is seen by whoever opens the file after that. */
static bool is_unchanged(uint32_t id, int file) {
    struct stat now;
    if (fstat(file, &now) != 0) return false;
    uint64_t stamp = (uint64_t)now.st_size * 31 + (uint64_t)now.st_ctim.tv_sec * 1000000000 +
                     (uint64_t)now.st_ctim.tv_nsec;
    return stamp_node(id, stamp) || (now.st_nlink == 1 && is_watched(parent_of_node(id)));
}

int answer_open(struct fuse_open_out *out, uint32_t program, uint32_t id, int file, uint32_t flags) {
    *out = (struct fuse_open_out){0};
    /* Others append to it as well: where it ends only home knows. */
    if ((flags & O_APPEND) != 0) out->open_flags = FOPEN_DIRECT_IO;
    /* Who writes may have it mapped with others, whose changes nobody tells of. */
    else if ((flags & O_ACCMODE) == O_RDONLY && is_unchanged(id, file)) out->open_flags = FOPEN_KEEP_CACHE;
    if (are_many_open()) out->open_flags |= OPEN_ALONE;
    out->fh = add_handle(file, (struct mapper){(flags & O_ACCMODE) == O_RDWR ? id : 0, program});
    return out->fh == 0 ? -ENFILE : 0;
}

/* FUSE_OPEN and FUSE_OPENDIR. */
int do_open(struct request *request) {
    const struct fuse_open_in *in = (const void *)request->argument;
    struct fuse_open_out *out = (void *)request->answer->body;
    bool directory = request->in.opcode == FUSE_OPENDIR;
    /* Opening anything else does something, or waits. */
    if (type_of_node(request->in.nodeid) != (directory ? S_IFDIR : S_IFREG)) return -ENXIO;
    int fd = take_node(request->in.nodeid);
    if (fd < 0) return fd;
    int flags = directory ? O_RDONLY | O_DIRECTORY : flags_to_open(in->flags);
    if ((flags & O_TRUNC) != 0) note_contents(request->in.pid, fd, 0, TO_THE_END);
    int file = reopen(fd, flags);
    /* One that can only be appended to. */
    if (file < 0 && errno == EPERM && (in->flags & O_APPEND) != 0) file = reopen(fd, flags | O_APPEND);
    if ((flags & O_TRUNC) != 0) note_changed(request->in.pid, fd);
    int result = file < 0 ? -errno
                          : answer_open(out, request->in.pid, (uint32_t)request->in.nodeid, file,
                                        directory ? 0 : in->flags);
    put_node(request->in.nodeid);
    if (result < 0) return result;
    if (directory) out->open_flags &= OPEN_ALONE;
    if (directory && is_watched((uint32_t)request->in.nodeid))
        out->open_flags |= FOPEN_KEEP_CACHE | FOPEN_CACHE_DIR;
    return (int)sizeof *out;
}

int do_read(struct request *request) {
    const struct fuse_read_in *in = (const void *)request->argument;
    int file = take_handle(in->fh);
    if (file < 0) return file;
    size_t size = in->size < MOST_DATA_BYTES ? in->size : MOST_DATA_BYTES;
    ssize_t length = pread(file, request->answer->body, size, (off_t)in->offset);
    int result = length < 0 ? -errno : (int)length;
    put_handle(in->fh);
    return result;
}

/* Whether a killed worker has appended it: others may have appended before and behind. */
static bool is_appended(int file, uint64_t before, const void *data, size_t size) {
    struct stat now;
    if (fstat(file, &now) != 0 || (uint64_t)now.st_size < before + size) return false;
    size_t length = (size_t)now.st_size - before;
    char *behind = length <= 2 * MOST_DATA_BYTES ? malloc(length) : NULL;
    int reader = behind != NULL ? reopen(file, O_RDONLY) : -1;
    ssize_t got = reader >= 0 ? pread(reader, behind, length, (off_t)before) : -1;
    bool found = got > 0 && memmem(behind, (size_t)got, data, size) != NULL;
    if (reader >= 0) close(reader);
    free(behind);
    return found;
}

static ssize_t append(struct request *request, int file, const void *data, size_t size) {
    struct stat now = {0};
    uint64_t *before = &request->work->before; /* one more than its size */
    if (request->doubtful && *before != 0 && is_appended(file, *before - 1, data, size)) return (ssize_t)size;
    bool noted = note_growth(request->in.pid, file);
    if (fstat(file, &now) == 0) *before = (uint64_t)now.st_size + 1;
    ssize_t length = pwritev2(file, &(struct iovec){(void *)(uintptr_t)data, size}, 1, 0, RWF_APPEND);
    if (length > 0 && !noted) note_appended(request->in.pid, file, &now, (size_t)length);
    return length;
}

int do_write(struct request *request) {
    const struct fuse_write_in *in = (const void *)request->argument;
    struct fuse_write_out *out = (void *)request->answer->body;
    const char *data = (const char *)(in + 1);
    if (in->size > request->size - sizeof *in) return -EINVAL;
    int file = take_handle(in->fh);
    if (file < 0) return file;
    bool mapped = (in->write_flags & FUSE_WRITE_CACHE) != 0, appends = !mapped && (in->flags & O_APPEND) != 0;
    if (mapped) request->in.pid = mapper_of(in->fh); /* the kernel writes that, whenever it likes */
    if (!appends) note_contents(request->in.pid, file, in->offset, in->offset + in->size);
    ssize_t length =
        appends ? append(request, file, data, in->size) : pwrite(file, data, in->size, (off_t)in->offset);
    int result = length < 0 ? -errno : (int)sizeof *out;
    note_changed(request->in.pid, file);
    put_handle(in->fh);
    *out = (struct fuse_write_out){.size = (uint32_t)length};
    return result;
}

/* FUSE_RELEASE and FUSE_RELEASEDIR. */
int do_release(struct request *request) {
    const struct fuse_release_in *in = (const void *)request->argument;
    if ((in->release_flags & FUSE_RELEASE_FLOCK_UNLOCK) != 0) drop_locks(request->in.nodeid, in->lock_owner);
    drop_locks_through(in->fh);
    close_handle(in->fh);
    return 0;
}

/* FUSE_FSYNC and FUSE_FSYNCDIR. */
int do_fsync(struct request *request) {
    const struct fuse_fsync_in *in = (const void *)request->argument;
    int file = take_handle(in->fh);
    if (file < 0) return file;
    int result =
        ((in->fsync_flags & FUSE_FSYNC_FDATASYNC) != 0 ? fdatasync(file) : fsync(file)) != 0 ? -errno : 0;
    put_handle(in->fh);
    return result;
}

int do_fallocate(struct request *request) {
    const struct fuse_fallocate_in *in = (const void *)request->argument;
    int file = take_handle(in->fh);
    if (file < 0) return file;
    uint64_t to = (in->mode & ~(uint32_t)FALLOC_FL_KEEP_SIZE) == 0 ? in->offset : TO_THE_END;
    note_contents(request->in.pid, file, in->offset, to);
    int result = fallocate(file, (int)in->mode, (off_t)in->offset, (off_t)in->length) != 0 ? -errno : 0;
    note_changed(request->in.pid, file);
    put_handle(in->fh);
    return result;
}

int do_lseek(struct request *request) {
    const struct fuse_lseek_in *in = (const void *)request->argument;
    struct fuse_lseek_out *out = (void *)request->answer->body;
    int file = take_handle(in->fh);
    if (file < 0) return file;
    off_t place = lseek(file, (off_t)in->offset, (int)in->whence);
    int result = place < 0 ? -errno : (int)sizeof *out;
    put_handle(in->fh);
    out->offset = (uint64_t)place;
    return result;
}

int do_copy(struct request *request) {
    const struct fuse_copy_file_range_in *in = (const void *)request->argument;
    struct fuse_write_out *out = (void *)request->answer->body;
    off_t from = (off_t)in->off_in, to = (off_t)in->off_out;
    int source = take_handle(in->fh_in);
    if (source < 0) return source;
    int target = take_handle(in->fh_out);
    size_t size = in->len < 1U << 30 ? in->len : 1U << 30;
    if (target >= 0) note_contents(request->in.pid, target, in->off_out, in->off_out + size);
    ssize_t length = target < 0 ? -1 : copy_file_range(source, &from, target, &to, size, 0);
    int result = target < 0 ? target : length < 0 ? -errno : (int)sizeof *out;
    if (target >= 0) {
        note_changed(request->in.pid, target);
        put_handle(in->fh_out);
    }
    put_handle(in->fh_in);
    *out = (struct fuse_write_out){.size = (uint32_t)length};
    return result;
}
