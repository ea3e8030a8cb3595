/*
 * FUSE handlers that open, read, write and close files. Part of the homefs file server, which runs on the
 * home node with the user's credentials. Changes are recorded in the undo log for fault tolerance, where
 * `in.pid` identifies the process tree. See replies.h for the calling convention.
 */
#include "sandbox/homefs/home/file-requests.h"

#include "base/files/file-system-types.h"
#include "sandbox/homefs/home/busy-programs.h"
#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/entries.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/locks.h"
#include "sandbox/homefs/home/page-twins.h"
#include "sandbox/homefs/home/proc-path.h"
#include "sandbox/homefs/home/watches.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

/* Omits O_APPEND, because writeback from memory mappings uses the same handle and needs explicit offsets. */
int home_open_flags(uint32_t flags) {
    return (int)flags & (O_ACCMODE | O_TRUNC | O_SYNC | O_DSYNC | O_NOATIME);
}

/*
 * Whether the remote kernel's cached pages of the file are still valid. Files that fanotify does not watch
 * get close-to-open consistency, as in NFS: a write by another process is visible to any later open.
 */
static bool is_unchanged(uint32_t id, int file) {
    struct stat now;
    if (fstat(file, &now) != 0) return false;
    uint64_t stamp = (uint64_t)now.st_size * 31 + (uint64_t)now.st_ctim.tv_sec * 1000000000 +
                     (uint64_t)now.st_ctim.tv_nsec;
    return update_node_stamp(id, stamp) || (now.st_nlink == 1 && is_watched(parent_of_node(id)));
}

/*
 * Gives a regular file a watch of its own before the remote kernel caches any data. The directory's watch
 * identifies a file only by name. That fails once the sandbox has unlinked or renamed the file, and for a
 * hard link that another process makes later.
 */
static void watch_opened_file(uint32_t id) {
    if (has_watch(id) || type_of_node(id) != S_IFREG || !is_watched(parent_of_node(id))) return;
    int fd = pin_node(id);
    if (fd < 0) return;
    watch_node(id, fd);
    unpin_node(id);
}

int fill_open_reply(struct fuse_open_out *out, uint32_t tree_pid, uint32_t id, int file, uint32_t flags) {
    *out = (struct fuse_open_out){0};
    watch_opened_file(id);
    /* Bypass the page cache: other processes may append too, so only the home node knows the file's end. */
    if ((flags & O_APPEND) != 0) out->open_flags = FOPEN_DIRECT_IO;
    /*
     * Writers never keep the cache. A writer may share a mapping of the file with other processes, and
     * fanotify reports writes through a mapping only when the mapping is gone.
     */
    else if ((flags & O_ACCMODE) == O_RDONLY && is_unchanged(id, file)) out->open_flags = FOPEN_KEEP_CACHE;
    if (is_near_handle_limit()) out->open_flags |= OPEN_NOT_SHAREABLE;
    struct hold hold = {.node = id};
    int error = 0;
    if ((flags & O_ACCMODE) == O_RDONLY && is_guarded_program(file)) {
        out->open_flags |= opens_program(flags) ? OPEN_NOT_SHAREABLE : OPEN_GUARDED_PROGRAM;
        if (opens_program(flags) && (hold.fd = share_hold(id)) == 0) error = deny_writes(file, &hold.fd);
    }
    if (error != 0) {
        close(file);
        return error;
    }
    bool defers_errors = (flags & O_ACCMODE) != O_RDONLY && !is_watched(id) && !is_on_local_file_system(file);
    out->fh = add_handle(file, hold, (struct mapper){(flags & O_ACCMODE) == O_RDWR ? id : 0, tree_pid});
    if (out->fh == 0) return -ENFILE;
    if (defers_errors) out->fh |= HANDLE_NEEDS_FLUSH;
    if ((flags & O_ACCMODE) == O_RDWR) {
        start_twins(id);
        note_mappable_open(id, tree_pid);
    }
    return 0;
}

/* Handles FUSE_OPEN and FUSE_OPENDIR. */
int do_open(struct request *request) {
    const struct fuse_open_in *in = (const void *)request->argument;
    struct fuse_open_out *out = (void *)request->reply->body;
    bool directory = request->in.opcode == FUSE_OPENDIR;
    int fd = pin_node(request->in.nodeid);
    if (fd < 0) return fd;
    /* Opening any other file type, such as a device or FIFO, can have side effects or block. */
    if (type_of_node(request->in.nodeid) != (directory ? S_IFDIR : S_IFREG)) {
        unpin_node(request->in.nodeid);
        return -ENXIO;
    }
    int flags = directory ? O_RDONLY | O_DIRECTORY : home_open_flags(in->flags);
    if ((flags & O_TRUNC) != 0) log_overwrite(request->in.pid, fd, 0, END_OF_FILE);
    int file, attempts = 0;
    do file = reopen(fd, flags);
    while (file < 0 && errno == ETXTBSY && await_busy_file(&attempts));
    /* A file with the append-only attribute can be opened for writing only with O_APPEND. */
    if (file < 0 && errno == EPERM && (in->flags & O_APPEND) != 0) file = reopen(fd, flags | O_APPEND);
    if ((flags & O_TRUNC) != 0) finish_file_change(request->in.pid, fd);
    int result = file < 0 ? -errno
                          : fill_open_reply(out, request->in.pid, (uint32_t)request->in.nodeid, file,
                                            directory ? 0 : in->flags);
    unpin_node(request->in.nodeid);
    if (result < 0) return result;
    if (directory) out->open_flags &= OPEN_NOT_SHAREABLE;
    if (directory && is_watched((uint32_t)request->in.nodeid))
        out->open_flags |= FOPEN_KEEP_CACHE | FOPEN_CACHE_DIR;
    return (int)sizeof *out;
}

/* Reads a whole small file into `contents`. Returns the size, or 0 if the file must not be sent in advance.
 */
static uint32_t read_small_file(uint64_t id, uint64_t handle, const struct fuse_attr *attributes,
                                void *contents) {
    /* A file that has just changed may be mapped by a local writer, whose further changes cause no event. */
    static const time_t MIN_AGE_S = 2;
    if (attributes->size == 0 || attributes->size > MAX_OPENED_CONTENT_BYTES ||
        (time_t)attributes->mtime > time(NULL) - MIN_AGE_S || has_twins(id))
        return 0;
    int file = pin_handle(handle);
    if (file < 0) return 0;
    bool is_complete = pread(file, contents, attributes->size + 1, 0) == (ssize_t)attributes->size;
    unpin_handle(handle);
    return is_complete ? (uint32_t)attributes->size : 0;
}

void append_contents(struct request *request) {
    const struct fuse_open_in *in = (const void *)request->argument;
    struct {
        struct fuse_open_out open;
        struct fuse_attr_out trailing;
    } *out = (void *)request->reply->body;
    if ((in->open_flags & OPEN_WANTS_CONTENTS) != 0)
        request->content_bytes =
            read_small_file(request->in.nodeid, out->open.fh, &out->trailing.attr, out + 1);
}

int open_found_file(struct request *request) {
    struct opened_entry *out = (void *)request->reply->body;
    uint32_t id = (uint32_t)out->entry.nodeid;
    /* A NUL follows the argument, so this byte exists in every request. */
    bool is_wanted = request->name[strlen(request->name) + 1] == LOOKUP_WANTS_OPEN;
    /*
     * The remote end can use the handle only while changes are reported. A file that the remote kernel knows
     * already may have a handle there, or cached pages that only a FUSE_OPEN can declare stale.
     */
    if (!is_wanted || !S_ISREG(out->entry.attr.mode) || !is_watched((uint32_t)request->in.nodeid) ||
        !has_single_lookup(id) || is_near_handle_limit())
        return 0;
    int fd = pin_node(id);
    if (fd < 0) return 0;
    /*
     * The type is checked again, because a malicious FUSE_FORGET can give the ID to another file. A lookup
     * blocks the invalidations of its directory, so the open must not wait for the holder of a lease.
     */
    int file = type_of_node(id) == S_IFREG ? reopen(fd, O_RDONLY | O_NONBLOCK) : -1;
    bool is_open = file >= 0 && fill_open_reply(&out->open, NO_TREE, id, file, O_RDONLY) == 0;
    if (is_open) request->content_bytes = read_small_file(id, out->open.fh, &out->entry.attr, out + 1);
    unpin_node(id);
    return is_open ? (int)sizeof *out : 0;
}

int do_read(struct request *request) {
    const struct fuse_read_in *in = (const void *)request->argument;
    int file = (in->read_flags & READ_FOR_MAPPING) != 0 ? await_mapped_file(request->in.nodeid) : 0;
    if (file == 0) file = pin_handle(in->fh);
    if (file < 0) return file;
    size_t size = in->size < MAX_DATA_BYTES ? in->size : MAX_DATA_BYTES;
    ssize_t length = pread(file, request->reply->body, size, (off_t)in->offset);
    int result = length < 0 ? -errno : (int)length;
    if (length > 0 && fills_page_cache(in))
        record_read(request->in.nodeid, in->offset, request->reply->body, (size_t)length);
    unpin_handle(in->fh);
    return result;
}

bool was_written(int file, uint64_t from, uint64_t to, const void *data, size_t size) {
    if (to < from + size) return false;
    size_t length = to - from;
    char *tail = length <= 2 * MAX_DATA_BYTES ? malloc(length) : NULL;
    int reader = tail != NULL ? reopen(file, O_RDONLY) : -1;
    ssize_t got = reader >= 0 ? pread(reader, tail, length, (off_t)from) : -1;
    bool found = got > 0 && memmem(tail, (size_t)got, data, size) != NULL;
    if (reader >= 0) close(reader);
    free(tail);
    return found;
}

static ssize_t append_once(struct request *request, int file, const void *data, size_t size) {
    struct stat now = {0};
    uint64_t *before = &request->in_flight->prior_state; /* file size before the append, plus 1; 0: unset */
    const bool has_size = fstat(file, &now) == 0;
    if (request->is_in_doubt && *before != 0 &&
        was_written(file, *before - 1, (uint64_t)now.st_size, data, size))
        return (ssize_t)size;
    if (has_size) *before = (uint64_t)now.st_size + 1;
    ssize_t length = pwritev2(file, &(struct iovec){(void *)(uintptr_t)data, size}, 1, 0, RWF_APPEND);
    /* Another process appended at the same time if the file grew by more. */
    if (length > 0 && fstat(file, &now) == 0 && (uint64_t)now.st_size != *before - 1 + (uint64_t)length)
        log_foreign_change(NO_TREE, &now);
    return length;
}

static void note_failed_writeback(uint64_t node, int file) {
    struct stat status;
    if (fstat(file, &status) == 0) mark_failed_writeback(node, status.st_ino);
}

int do_write(struct request *request) {
    const struct fuse_write_in *in = (const void *)request->argument;
    struct fuse_write_out *out = (void *)request->reply->body;
    const char *data = (const char *)(in + 1);
    if (in->size > request->size - sizeof *in) return -EINVAL;
    int file = pin_handle(in->fh);
    if (file < 0) return file;
    bool mapped = (in->write_flags & FUSE_WRITE_CACHE) != 0, appends = !mapped && (in->flags & O_APPEND) != 0;
    /* The kernel writes mapped pages back at any time, so the request itself names no process tree. */
    if (mapped) request->in.pid = mapping_tree_pid(in->fh);
    if (appends) log_overwrite(request->in.pid, file, END_OF_FILE, END_OF_FILE);
    else log_overwrite(request->in.pid, file, in->offset, in->offset + in->size);
    ssize_t length = appends  ? append_once(request, file, data, in->size)
                     : mapped ? write_back_pages(request->in.nodeid, file, in->offset, data, in->size)
                              : pwrite(file, data, in->size, (off_t)in->offset);
    int result = length < 0 ? -errno : (int)sizeof *out;
    if (length > 0 && !appends && !mapped)
        record_write(request->in.nodeid, file, in->offset, data, (size_t)length);
    /* A conflict loses nothing by accident: the home's bytes stay, and the program gets a message. */
    if (mapped && length != (ssize_t)in->size && result != -MAPPING_CONFLICT)
        note_failed_writeback(request->in.nodeid, file);
    if (mapped) note_mapped_write(request->in.nodeid);
    finish_file_change(request->in.pid, file);
    unpin_handle(in->fh);
    *out = (struct fuse_write_out){.size = (uint32_t)length};
    return result;
}

/* Closing a duplicate makes the file system send its buffered writes, and leaves the handle open. */
static int flush_handle(uint64_t handle) {
    int file = pin_handle(handle);
    if (file < 0) return file;
    int copy = dup(file);
    int result = copy < 0 || close(copy) != 0 ? -errno : 0;
    unpin_handle(handle);
    return result;
}

/* Handles FUSE_FLUSH. Like close(2), flushes the data first, and releases the locks even after an error. */
int do_close(struct request *request) {
    const struct fuse_flush_in *in = (const void *)request->argument;
    int error = needs_flush(in) ? flush_handle(in->fh) : 0;
    return do_flush(request) ?: error;
}

/* Handles FUSE_RELEASE and FUSE_RELEASEDIR. */
int do_release(struct request *request) {
    const struct fuse_release_in *in = (const void *)request->argument;
    drop_handle_locks(in->fh);
    close_handle(in->fh);
    release_twins(request->in.nodeid);
    if ((in->flags & O_ACCMODE) == O_RDWR) note_mappable_close(request->in.nodeid);
    return 0;
}

/* Handles FUSE_FSYNC and FUSE_FSYNCDIR. */
int do_fsync(struct request *request) {
    const struct fuse_fsync_in *in = (const void *)request->argument;
    int file = pin_handle(in->fh);
    if (file < 0) return file;
    clear_failed_writeback(in->fh);
    int result =
        ((in->fsync_flags & FUSE_FSYNC_FDATASYNC) != 0 ? fdatasync(file) : fsync(file)) != 0 ? -errno : 0;
    unpin_handle(in->fh);
    return result;
}

int do_fallocate(struct request *request) {
    const struct fuse_fallocate_in *in = (const void *)request->argument;
    int file = pin_handle(in->fh);
    if (file < 0) return file;
    uint64_t to = (in->mode & ~(uint32_t)FALLOC_FL_KEEP_SIZE) == 0 ? in->offset : END_OF_FILE;
    log_overwrite(request->in.pid, file, in->offset, to);
    int result = fallocate(file, (int)in->mode, (off_t)in->offset, (off_t)in->length) != 0 ? -errno : 0;
    if (result == 0 && (in->mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) != 0)
        record_zeroed(request->in.nodeid, in->offset, in->offset + in->length);
    finish_file_change(request->in.pid, file);
    unpin_handle(in->fh);
    return result;
}

int do_lseek(struct request *request) {
    const struct fuse_lseek_in *in = (const void *)request->argument;
    struct fuse_lseek_out *out = (void *)request->reply->body;
    int file = pin_handle(in->fh);
    if (file < 0) return file;
    off_t offset = lseek(file, (off_t)in->offset, (int)in->whence);
    int result = offset < 0 ? -errno : (int)sizeof *out;
    unpin_handle(in->fh);
    out->offset = (uint64_t)offset;
    return result;
}

int do_copy(struct request *request) {
    const struct fuse_copy_file_range_in *in = (const void *)request->argument;
    struct fuse_write_out *out = (void *)request->reply->body;
    off_t from = (off_t)in->off_in, to = (off_t)in->off_out;
    int source = pin_handle(in->fh_in);
    if (source < 0) return source;
    int target = pin_handle(in->fh_out);
    size_t size = MIN(in->len, 1U << 30);
    if (target >= 0) log_overwrite(request->in.pid, target, in->off_out, in->off_out + size);
    ssize_t length = target >= 0 ? copy_file_range(source, &from, target, &to, size, 0) : -1;
    int result = target < 0 ? target : length < 0 ? -errno : (int)sizeof *out;
    if (target >= 0) {
        finish_file_change(request->in.pid, target);
        unpin_handle(in->fh_out);
    }
    unpin_handle(in->fh_in);
    *out = (struct fuse_write_out){.size = (uint32_t)length};
    return result;
}
