/*
 * Validates FUSE requests from the remote node and dispatches them to their handlers. Part of the homefs file
 * server, which runs on the home node with the user's credentials. A malformed request gets an
 * error reply and never reaches a handler.
 */
#include "sandbox/homefs/home/requests.h"

#include "sandbox/homefs/home/attribute-requests.h"
#include "sandbox/homefs/home/cache-invalidation.h"
#include "sandbox/homefs/home/directory-requests.h"
#include "sandbox/homefs/home/entries.h"
#include "sandbox/homefs/home/file-requests.h"
#include "sandbox/homefs/home/hidden-paths.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/locks.h"
#include "sandbox/homefs/home/name-log.h"
#include "sandbox/homefs/home/name-requests.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/shared-files.h"
#include "sandbox/homefs/home/special-files.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <string.h>

struct operation {
    int (*run)(struct request *request);
    uint8_t fixed_bytes;   /* size of the fixed part that precedes the strings */
    uint8_t names;         /* number of strings that are file names */
    uint8_t other_strings; /* number of further strings after the names */
};

static int do_init(struct request *request) {
    static const uint64_t WANTED_FLAGS = FUSE_ASYNC_READ | FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS |
                                         FUSE_ATOMIC_O_TRUNC | FUSE_BIG_WRITES | FUSE_DO_READDIRPLUS |
                                         FUSE_ASYNC_DIO | FUSE_PARALLEL_DIROPS | FUSE_HANDLE_KILLPRIV_V2 |
                                         FUSE_MAX_PAGES | FUSE_CACHE_SYMLINKS | FUSE_INIT_EXT |
                                         FUSE_EXPLICIT_INVAL_DATA | FUSE_HAS_EXPIRE_ONLY | FUSE_POSIX_ACL |
                                         FUSE_DONT_MASK | FUSE_DIRECT_IO_ALLOW_MMAP_ | FUSE_HAS_RESEND_;
    const struct init_request *in = (const void *)request->argument;
    bool extended = (in->flags & FUSE_INIT_EXT) != 0 && request->size >= sizeof *in;
    uint64_t offered = in->flags | (extended ? (uint64_t)in->flags2 << 32 : 0),
             agreed = offered & WANTED_FLAGS;
    *(struct init_reply *)(void *)request->reply->body =
        (struct init_reply){.major = FUSE_KERNEL_VERSION,
                            .minor = in->minor,
                            .max_readahead = in->max_readahead,
                            .flags = (uint32_t)agreed,
                            .flags2 = (uint32_t)(agreed >> 32),
                            .max_background = 64,
                            .congestion_threshold = 48,
                            .max_write = MAX_DATA_BYTES,
                            .time_gran = 1,
                            .max_pages = MAX_DATA_BYTES / 4096};
    return (int)sizeof(struct init_reply);
}

static int do_nothing(struct request *request) {
    (void)request;
    return 0;
}

static int do_forget(struct request *request) {
    forget_node(request->in.nodeid,
                ((const struct fuse_forget_in *)(const void *)request->argument)->nlookup);
    return 0;
}

static int do_forget_many(struct request *request) {
    const struct fuse_batch_forget_in *in = (const void *)request->argument;
    const struct fuse_forget_one *entries = (const void *)(in + 1);
    size_t count = (request->size - sizeof *in) / sizeof *entries;
    for (size_t i = 0; i < count && i < in->count; i++) forget_node(entries[i].nodeid, entries[i].nlookup);
    return 0;
}

static const struct operation OPERATIONS[] = {
    [FUSE_LOOKUP] = {do_lookup, .names = 1},
    [FUSE_FORGET] = {do_forget, sizeof(struct fuse_forget_in)},
    [FUSE_GETATTR] = {do_getattr, sizeof(struct fuse_getattr_in)},
    [FUSE_SETATTR] = {do_setattr, sizeof(struct fuse_setattr_in)},
    [FUSE_READLINK] = {do_readlink},
    [FUSE_SYMLINK] = {do_symlink, .names = 1, .other_strings = 1},
    [FUSE_MKNOD] = {do_mknod, sizeof(struct fuse_mknod_in), .names = 1},
    [FUSE_MKDIR] = {do_mkdir, sizeof(struct fuse_mkdir_in), .names = 1},
    [FUSE_UNLINK] = {do_unlink, .names = 1},
    [FUSE_RMDIR] = {do_unlink, .names = 1},
    [FUSE_RENAME] = {do_rename, sizeof(struct fuse_rename_in), .names = 2},
    [FUSE_LINK] = {do_link, sizeof(struct fuse_link_in), .names = 1},
    [FUSE_OPEN] = {do_open, sizeof(struct fuse_open_in)},
    [FUSE_READ] = {do_read_or_shared, sizeof(struct fuse_read_in)},
    [FUSE_WRITE] = {do_write_or_shared, sizeof(struct fuse_write_in)},
    [FUSE_STATFS] = {do_statfs},
    [FUSE_RELEASE] = {do_release, sizeof(struct fuse_release_in)},
    [FUSE_FSYNC] = {do_fsync, sizeof(struct fuse_fsync_in)},
    [FUSE_SETXATTR] = {do_setxattr, FUSE_COMPAT_SETXATTR_IN_SIZE, .other_strings = 1},
    [FUSE_GETXATTR] = {do_getxattr, sizeof(struct fuse_getxattr_in), .other_strings = 1},
    [FUSE_LISTXATTR] = {do_getxattr, sizeof(struct fuse_getxattr_in)},
    [FUSE_REMOVEXATTR] = {do_removexattr, .other_strings = 1},
    [FUSE_FLUSH] = {do_close, sizeof(struct fuse_flush_in)},
    [FUSE_INIT] = {do_init, offsetof(struct init_request, flags2)},
    [FUSE_OPENDIR] = {do_open, sizeof(struct fuse_open_in)},
    [FUSE_READDIR] = {do_readdir, sizeof(struct fuse_read_in)},
    [FUSE_RELEASEDIR] = {do_release, sizeof(struct fuse_release_in)},
    [FUSE_FSYNCDIR] = {do_fsync, sizeof(struct fuse_fsync_in)},
    [FUSE_GETLK] = {do_getlk_or_probe, sizeof(struct fuse_lk_in)},
    [FUSE_SETLK] = {do_setlk, sizeof(struct fuse_lk_in)},
    [FUSE_SETLKW] = {do_setlk, sizeof(struct fuse_lk_in)},
    [FUSE_ACCESS] = {do_access, sizeof(struct fuse_access_in)},
    [FUSE_CREATE] = {do_create, sizeof(struct fuse_create_in), .names = 1},
    [FUSE_INTERRUPT] = {do_interrupt, sizeof(struct fuse_interrupt_in)},
    [FUSE_DESTROY] = {do_nothing},
    [FUSE_BATCH_FORGET] = {do_forget_many, sizeof(struct fuse_batch_forget_in)},
    [FUSE_FALLOCATE] = {do_fallocate, sizeof(struct fuse_fallocate_in)},
    [FUSE_READDIRPLUS] = {do_readdir, sizeof(struct fuse_read_in)},
    [FUSE_RENAME2] = {do_rename, sizeof(struct fuse_rename2_in), .names = 2},
    [FUSE_LSEEK] = {do_lseek, sizeof(struct fuse_lseek_in)},
    [FUSE_COPY_FILE_RANGE] = {do_copy, sizeof(struct fuse_copy_file_range_in)},
    [FUSE_SYNCFS] = {do_nothing},
    [FUSE_TMPFILE] = {do_create, sizeof(struct fuse_create_in)},
};

/* Accepts only a single path component that cannot lead out of the directory. Returns 0 or -errno. */
static int check_name(const char *name) {
    if (name[0] == '\0' || strchr(name, '/') != NULL || strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
        return -EINVAL;
    return strlen(name) > NAME_MAX ? -ENAMETOOLONG : 0;
}

/* Checks the request's size, and sets `name` and `second_name`. Returns 0 or -errno. */
static int parse_request(struct request *request, const struct operation *operation) {
    const char *at = request->argument + operation->fixed_bytes, *end = request->argument + request->size;
    const char **strings[] = {&request->name, &request->second_name};
    if (request->size < operation->fixed_bytes) return -EINVAL;
    for (int i = 0; i < operation->names + operation->other_strings; i++) {
        if (at >= end || memchr(at, '\0', (size_t)(end - at)) == NULL) return -EINVAL;
        int error = i < operation->names ? check_name(at) : 0;
        if (error != 0) return error;
        *strings[i] = at;
        at += strlen(at) + 1;
    }
    return 0;
}

static bool is_hidden_name(uint64_t directory, const char *name) {
    uint64_t dev, ino;
    identify_node(directory, &dev, &ino);
    /* UINT64_MAX matches no device, so the name counts as hidden even if an empty mount covers the name. */
    return is_hidden(dev, ino, name, UINT64_MAX);
}

static bool changes_names(const struct request *request, const struct operation *operation) {
    return operation->names > 0 && request->in.opcode != FUSE_LOOKUP;
}

static bool has_root_credentials;

void create_only_for_root(void) {
    has_root_credentials = true;
}

/*
 * The remote kernel checks the permissions of a thread that has called setfsuid(2), but this server would
 * make root the owner of the thread's new files.
 */
static bool would_create_as_root(const struct fuse_in_header *in) {
    return has_root_credentials && in->uid != 0 &&
           (in->opcode == FUSE_CREATE || in->opcode == FUSE_TMPFILE || in->opcode == FUSE_MKNOD ||
            in->opcode == FUSE_MKDIR || in->opcode == FUSE_SYMLINK);
}

/*
 * Runs a request that creates, removes or renames a name, unless the path is never served (hidden-paths.h).
 * The directories stay pinned from the check until the change. Otherwise a
 * concurrent FUSE_FORGET and FUSE_LOOKUP could give a checked node ID to another directory.
 */
static int run_name_change(struct request *request, const struct operation *operation) {
    const struct fuse_rename_in *in = (const void *)request->argument;
    bool is_rename = operation->names == 2;
    uint64_t from = request->in.nodeid, to = is_rename ? in->newdir : from;
    const int source = pin_node(from);
    if (source < 0) return source;
    const int target = pin_node(to);
    int result = target;
    if (target >= 0) {
        if (is_rename) resolve_all_hidden_paths();
        bool changes_hidden =
            is_hidden_name(from, request->name) || (is_rename && is_hidden_name(to, request->second_name));
        count_name_change(1);
        result = changes_hidden ? -EACCES : operation->run(request);
        count_name_change(-1);
        unpin_node(to);
    }
    unpin_node(from);
    return result;
}

/* Appends the attributes of the request's inode to a reply of `length` bytes. Returns the new length. */
static int add_attributes(const struct request *request, int length) {
    struct fuse_attr_out *out = (void *)(request->reply->body + length);
    int fd = pin_node(request->in.nodeid);
    if (fd < 0 || make_attributes(out, fd, (uint32_t)request->in.nodeid) != 0)
        *out = (struct fuse_attr_out){0};
    if (fd >= 0) unpin_node(request->in.nodeid);
    return length + (int)sizeof *out;
}

/* Read-locked while a request executes, so that fence_requests() can wait for all running requests. */
static pthread_rwlock_t request_lock = PTHREAD_RWLOCK_INITIALIZER;

void fence_requests(void) {
    set_fenced();
    pthread_rwlock_wrlock(&request_lock);
    pthread_rwlock_unlock(&request_lock);
}

enum { MAX_FENCED_TREES = 1024 };
static _Atomic uint32_t fenced_trees[MAX_FENCED_TREES]; /* ring buffer; NO_TREE: free */
static _Atomic uint32_t fence_count;

static _Atomic uint32_t *find_fenced_tree(uint32_t tree_pid) {
    for (uint32_t i = 0; tree_pid != NO_TREE && i < fence_count && i < MAX_FENCED_TREES; i++)
        if (fenced_trees[i] == tree_pid) return &fenced_trees[i];
    return NULL;
}

void set_tree_fenced(uint32_t tree_pid, bool is_fenced) {
    _Atomic uint32_t *entry = find_fenced_tree(tree_pid);
    if (entry != NULL && !is_fenced) *entry = NO_TREE;
    if (entry == NULL && is_fenced) fenced_trees[fence_count++ % MAX_FENCED_TREES] = tree_pid;
}

void stop_requests(void) {
    pthread_rwlock_wrlock(&request_lock);
}

void dispatch_request(struct request *request) {
    uint32_t opcode = request->in.opcode;
    if (opcode == OPCODE_APPLIED) return record_applied(request->in.nodeid);
    bool is_supported = opcode < sizeof OPERATIONS / sizeof *OPERATIONS && OPERATIONS[opcode].run != NULL;
    const struct operation *operation = is_supported ? &OPERATIONS[opcode] : NULL;
    int result = is_supported ? parse_request(request, operation) : -ENOSYS;
    if (result == 0 && would_create_as_root(&request->in)) result = -EACCES;
    /* An orphan is neither killed nor recalled with its tree, but is rolled back with its tree. */
    uint32_t orphan_of = (request->in.pid & ORPHAN_BIT) != 0 ? request->in.pid & ~ORPHAN_BIT : NO_TREE;
    if ((request->in.pid & ORPHAN_BIT) != 0) request->in.pid = NO_TREE;
    pthread_rwlock_rdlock(&request_lock);
    if (result == 0 && (is_server_fenced() || find_fenced_tree(request->in.pid) != NULL)) result = -EIO;
    if (result == 0 && (call_flags(opcode, request->argument) & CONNECTS_PROCESSES) != 0)
        result = admit_special_file_use(request);
    if (orphan_of != NO_TREE && last_savepoint_of(orphan_of) != 0) request->in.pid = orphan_of;
    if (request->in.pid == UNKNOWN_TREE) mark_all_unrecoverable();
    if (result == 0)
        result =
            changes_names(request, operation) ? run_name_change(request, operation) : operation->run(request);
    pthread_rwlock_unlock(&request_lock);
    send_checkpoint_requests();
    if (result >= 0 && has_trailing_attributes(opcode)) result = add_attributes(request, result);
    if (result >= 0 && opcode == FUSE_OPEN) append_contents(request);
    if (result != REPLY_DEFERRED) (is_lock_request(opcode) ? send_lock_reply : send_reply)(request, result);
}
