/* Reads, writes and seeks through the open file descriptions that guests share. See shared-files.h. */
#include "sandbox/homefs/home/shared-files.h"

#include "sandbox/common/offset-probes.h"
#include "sandbox/homefs/home/content-log.h"
#include "sandbox/homefs/home/file-requests.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/locks.h"
#include "sandbox/homefs/home/page-twins.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/uio.h>
#include <unistd.h>

enum { MAX_OFFERS = 1024, LOCK_COUNT = 64, UNFINISHED = -1 };

static struct offer {
    uint32_t tree_pid, channel; /* PID 0: free slot */
    int fd;
} offers[MAX_OFFERS];
static pthread_mutex_t offer_lock = PTHREAD_MUTEX_INITIALIZER;

/* Each lock protects the shared_file of some handles, and is held during their transfers. */
static pthread_mutex_t file_locks[LOCK_COUNT] = {[0 ... LOCK_COUNT - 1] = PTHREAD_MUTEX_INITIALIZER};

/*
 * The data of a handle's last read, by slot, if another process moved the offset at the same time. A repeated
 * request could not find that data in the file.
 */
static void *contested_reads[MAX_HANDLES];

/* Removes an offer and returns its descriptor, or -1. The caller holds `offer_lock`. */
static int take_offer_locked(int64_t id) {
    for (struct offer *at = offers; at < offers + MAX_OFFERS; at++) {
        if (at->tree_pid == 0 || shared_file_id(at->tree_pid, at->channel) != id) continue;
        at->tree_pid = 0;
        return at->fd;
    }
    return -1;
}

bool offer_shared_file(uint32_t tree_pid, uint32_t channel, int fd) {
    struct offer *at = offers;
    pthread_mutex_lock(&offer_lock);
    const int earlier = take_offer_locked(shared_file_id(tree_pid, channel));
    while (at < offers + MAX_OFFERS && at->tree_pid != 0) at++;
    const bool has_room = at < offers + MAX_OFFERS;
    if (has_room) *at = (struct offer){tree_pid, channel, fd};
    pthread_mutex_unlock(&offer_lock);
    if (earlier >= 0) close(earlier);
    if (!has_room) close(fd);
    return has_room;
}

void withdraw_shared_files(uint32_t tree_pid) {
    pthread_mutex_lock(&offer_lock);
    for (struct offer *at = offers; at < offers + MAX_OFFERS; at++) {
        if (at->tree_pid == 0 || at->tree_pid != tree_pid) continue;
        at->tree_pid = 0;
        close(at->fd);
    }
    pthread_mutex_unlock(&offer_lock);
}

/* A handle that is pinned and locked. */
struct held_handle {
    uint64_t number;
    int file; /* the handle's own descriptor, or -errno */
    struct shared_file *shared;
};

static struct held_handle hold_handle(uint64_t number) {
    struct held_handle held = {.number = number, .file = pin_handle(number)};
    if (held.file < 0) return held;
    held.shared = shared_file_of(number);
    pthread_mutex_lock(&file_locks[slot_of_handle(number) % LOCK_COUNT]);
    return held;
}

static void let_go(const struct held_handle *held) {
    pthread_mutex_unlock(&file_locks[slot_of_handle(held->number) % LOCK_COUNT]);
    unpin_handle(held->number);
}

static int64_t home_offset(const struct shared_file *shared) {
    return lseek(shared->fd, 0, SEEK_CUR);
}

static void keep_contested_read(uint64_t handle, const void *data, size_t size) {
    void **kept = &contested_reads[slot_of_handle(handle)];
    free(*kept);
    *kept = size == 0 ? NULL : malloc(size);
    if (*kept != NULL) memcpy(*kept, data, size);
}

/* Repeats the guest's seek to `offset` at home. Returns false with errno. */
static bool seek_home(struct shared_file *shared, int64_t offset) {
    if (lseek(shared->fd, offset, SEEK_SET) < 0) return false;
    shared->expected = offset;
    shared->shift = 0;
    return true;
}

/*
 * Prepares a transfer that starts at the guest's `offset`. FUSE reports no lseek(2), so a transfer that
 * starts elsewhere than the last one ended reveals a seek. Returns false with errno.
 */
static bool begin_transfer(struct shared_file *shared, const struct request *request, int64_t offset,
                           uint32_t flags, bool appends) {
    if (shared->shift != 0 && offset == shared->expected + shared->shift) shared->shift = 0;
    else if (offset != shared->expected && !appends && !seek_home(shared, offset)) return false;
    shared->expected = offset;
    shared->is_guest_idle = false;
    shared->may_be_splicing = (flags & TRANSFER_SPLICES) != 0;
    shared->last.length = UNFINISHED;
    shared->last.start = home_offset(shared);
    __atomic_store_n(&shared->last.unique, request->in.unique, __ATOMIC_RELEASE);
    return true;
}

/* Records the result of read(2) or write(2), and returns the length or -errno. */
static int end_transfer(struct shared_file *shared, int64_t offset, ssize_t length) {
    if (length < 0) {
        shared->last.unique = 0;
        return -errno;
    }
    shared->expected = offset + length;
    __atomic_store_n(&shared->last.length, length, __ATOMIC_RELEASE);
    return (int)length;
}

/* Reads once, however often the request arrives. The reply cache keeps no long replies. */
static int read_shared(struct request *request, const struct held_handle *held) {
    const struct fuse_read_in *in = (const void *)request->argument;
    struct shared_file *shared = held->shared;
    const int64_t offset = (int64_t)in->offset, size = MIN(in->size, MAX_DATA_BYTES);
    char *data = request->reply->body;
    if (shared->last.unique == request->in.unique) {
        const void *kept = contested_reads[slot_of_handle(in->fh)];
        const bool is_finished = shared->last.length != UNFINISHED; /* or else the worker was killed */
        const int64_t length =
            is_finished ? shared->last.length : MIN(size, home_offset(shared) - shared->last.start);
        if (is_finished && kept != NULL && length <= size) {
            memcpy(data, kept, (size_t)length);
            return (int)length;
        }
        if (is_finished || length > 0)
            return end_transfer(shared, offset,
                                pread(shared->fd, data, (size_t)MIN(length, size), shared->last.start));
    }
    if (!begin_transfer(shared, request, offset, in->read_flags, false)) return -errno;
    const int result = end_transfer(shared, offset, read(shared->fd, data, (size_t)size));
    const bool is_contested = result > 0 && home_offset(shared) != shared->last.start + result;
    keep_contested_read(in->fh, data, is_contested ? (size_t)result : 0);
    return result;
}

/* Returns the length that a killed worker has written for this request, or UNFINISHED. */
static int64_t length_written_before(const struct request *request, const struct held_handle *held) {
    const struct fuse_write_in *in = (const void *)request->argument;
    const struct shared_file *shared = held->shared;
    if (shared->last.unique != request->in.unique) return UNFINISHED;
    if (shared->last.length != UNFINISHED) return shared->last.length;
    const uint64_t from = (uint64_t)shared->last.start, to = (uint64_t)home_offset(shared);
    return was_written(held->file, from, to, in + 1, in->size) ? (int64_t)in->size : UNFINISHED;
}

static int write_shared(struct request *request, const struct held_handle *held) {
    const struct fuse_write_in *in = (const void *)request->argument;
    struct shared_file *shared = held->shared;
    const struct iovec data = {(void *)(uintptr_t)(in + 1), in->size};
    const int64_t offset = (int64_t)in->offset, written = length_written_before(request, held);
    if (written != UNFINISHED) return end_transfer(shared, offset, written);
    const bool appends = ((in->flags | (uint32_t)fcntl(shared->fd, F_GETFL)) & O_APPEND) != 0;
    if (!begin_transfer(shared, request, offset, in->write_flags, appends)) return -errno;
    const uint64_t start = appends ? END_OF_FILE : (uint64_t)shared->last.start;
    log_overwrite(request->in.pid, held->file, start, appends ? END_OF_FILE : start + in->size);
    const int result =
        end_transfer(shared, offset, pwritev2(shared->fd, &data, 1, -1, appends ? RWF_APPEND : 0));
    if (result > 0 && !appends)
        record_write(request->in.nodeid, held->file, start, data.iov_base, (size_t)result);
    finish_file_change(request->in.pid, held->file);
    return result;
}

int do_read_or_shared(struct request *request) {
    const struct fuse_read_in *in = (const void *)request->argument;
    if ((in->read_flags & TRANSFER_USES_OFFSET) == 0) return do_read(request);
    const struct held_handle held = hold_handle(in->fh);
    if (held.file < 0) return held.file;
    const int result = held.shared->fd >= 0 ? read_shared(request, &held) : do_read(request);
    let_go(&held);
    return result;
}

int do_write_or_shared(struct request *request) {
    const struct fuse_write_in *in = (const void *)request->argument;
    struct fuse_write_out *out = (void *)request->reply->body;
    if ((in->write_flags & TRANSFER_USES_OFFSET) == 0) return do_write(request);
    if (in->size > request->size - sizeof *in) return -EINVAL;
    const struct held_handle held = hold_handle(in->fh);
    if (held.file < 0) return held.file;
    const bool is_bound = held.shared->fd >= 0;
    const int result = is_bound ? write_shared(request, &held) : do_write(request);
    let_go(&held);
    if (!is_bound || result < 0) return result;
    *out = (struct fuse_write_out){.size = (uint32_t)result};
    return (int)sizeof *out;
}

/*
 * Returns 0 or -errno. The restore gives a guest a copy of a deleted file, so all of the handle's requests
 * then go to the real file. O_DIRECT would need aligned buffers.
 */
static int bind_handle(const struct held_handle *held, int64_t id) {
    struct stat own, real;
    pthread_mutex_lock(&offer_lock);
    const int fd = take_offer_locked(id);
    pthread_mutex_unlock(&offer_lock);
    if (fd < 0) return -ESTALE;
    const int flags = fcntl(fd, F_GETFL);
    bool fits = fstat(held->file, &own) == 0 && fstat(fd, &real) == 0 && S_ISREG(real.st_mode) &&
                (flags & (O_ACCMODE | O_DIRECT | O_PATH)) == (fcntl(held->file, F_GETFL) & O_ACCMODE);
    if (fits && (own.st_dev != real.st_dev || own.st_ino != real.st_ino))
        fits = (own.st_nlink == 0 || real.st_nlink == 0) && dup3(fd, held->file, O_CLOEXEC) >= 0;
    if (!fits) {
        close(fd);
        return -EINVAL;
    }
    *held->shared = (struct shared_file){.fd = fd, .expected = lseek(fd, 0, SEEK_CUR)};
    return 0;
}

/* Returns the distance by which the guest's offset must move. */
static int64_t exchange_offsets(struct shared_file *shared, int64_t guest_offset) {
    if (shared->may_be_splicing) return 0;
    /* A transfer since PROBE_BEGIN has already revealed any seek, and has made `guest_offset` obsolete. */
    if (shared->is_guest_idle && guest_offset != shared->expected) seek_home(shared, guest_offset);
    else shared->shift = home_offset(shared) - shared->expected;
    return shared->shift;
}

/* Returns 0 or -errno. */
static int answer_probe(const struct held_handle *held, enum offset_probe probe, int64_t argument,
                        struct fuse_file_lock *reply) {
    struct shared_file *shared = held->shared;
    const int error = shared->fd >= 0 ? 0 : probe == PROBE_BIND ? bind_handle(held, argument) : -EBADF;
    if (error != 0) return error;
    bool flag = false;
    if (probe == PROBE_BIND) {
        flag = (fcntl(shared->fd, F_GETFL) & O_APPEND) != 0;
    } else if (probe == PROBE_BEGIN) {
        shared->is_guest_idle = true;
        if (argument != 0) shared->may_be_splicing = false;
        flag = home_offset(shared) != shared->expected;
    } else if (probe == PROBE_MOVED) {
        shared->expected += shared->shift;
        shared->shift = 0;
    } else if (probe == PROBE_UNBIND) {
        const int fd = shared->fd;
        shared->fd = -1;
        close(fd);
        keep_contested_read(held->number, NULL, 0);
    }
    reply->start = (uint64_t)(probe == PROBE_EXCHANGE ? exchange_offsets(shared, argument) + OFFSET_SHIFT_BIAS
                                                      : shared->expected);
    reply->type = flag ? F_WRLCK : F_RDLCK;
    return 0;
}

int do_getlk_or_probe(struct request *request) {
    const struct fuse_lk_in *in = (const void *)request->argument;
    struct fuse_lk_out *out = (void *)request->reply->body;
    const enum offset_probe probe = probe_ending_at(in->lk.end);
    /* Only root probes. A confined guest could otherwise take the description that another tree awaits. */
    if (probe == PROBE_COUNT || request->in.uid != 0) return do_getlk(request);
    if (in->lk.start > in->lk.end) return -EINVAL;
    const struct held_handle held = hold_handle(in->fh);
    if (held.file < 0) return held.file;
    out->lk = (struct fuse_file_lock){.end = in->lk.end};
    const int error = answer_probe(&held, probe, (int64_t)in->lk.start, &out->lk);
    let_go(&held);
    return error != 0 ? error : (int)sizeof *out;
}
