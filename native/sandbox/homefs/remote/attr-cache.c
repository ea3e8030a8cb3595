/*
 * Second-level cache in `krg-homefs remote`, between the remote node's kernel and the file server on the home
 * node. Answers repeated getattr, access, read-only open and extended-attribute requests locally, to save
 * round trips. Entries stay valid until the home sends an invalidation or a request from this kernel changes
 * the file. A `node` is a FUSE node ID, and a `sequence` numbers the requests sent to the home.
 */
#include "sandbox/homefs/remote/attr-cache.h"

#include "base/io/byte-queue.h"
#include "base/privileges/privileges.h"
#include "sandbox/common/homefs-path.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/remote/opened-contents.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum {
    BUCKETS = 1 << 14,
    MAX_SHARED_HANDLES = 4096,
    MAX_ACCESS_GRANTS = 4,
    LOCK_OWNER_SLOTS = 1 << 16,
    UNCACHED_SLOTS = 4096,
    MIN_TTL_S = 60
};

/* One open file at home, shared by the sandbox's processes that open the file read-only as `uid`. */
struct shared_handle {
    uint64_t node, handle; /* handle 0: free slot */
    uint32_t uid, flags;   /* `flags`: FOPEN_* bits */
    uint32_t users;        /* can be too high after a worker crash, but never too low */
    uint32_t next;         /* next slot in the free list */
    bool was_locked;       /* one of the opens has requested a lock */
};

struct cache_entry {
    struct cache_entry *next;
    uint64_t node;
    uint64_t changed_sequence; /* replies to requests older than this sequence are stale */
    struct fuse_attr attributes;
    bool has_attributes, has_no_xattrs;
    uint64_t link_epoch; /* the global link_epoch when `attributes` were cached */
    struct shared_handle *shared_handle;
    bool is_guarded_program;             /* see OPEN_GUARDED_PROGRAM */
    bool was_opened;                     /* the kernel may have cached the file's contents */
    bool can_share;                      /* new opens may use `shared_handle` */
    bool has_listing_end;                /* a listing through `shared_handle` has no entry at `listing_end` */
    uint64_t listing_end, listing_epoch; /* a directory offset, and the global link_epoch at that time */
    struct {
        uint32_t uid, mask;
    } grants[MAX_ACCESS_GRANTS];
    int grant_count;
};

static struct {
    struct shared_handle shared_handles[MAX_SHARED_HANDLES]; /* slot 0 is unused */
    _Atomic uint64_t shared_open_count;
    /* Hash set of the owners that may hold a lock on a file. Their FUSE_FLUSH must go to the home. */
    bool lock_owners[LOCK_OWNER_SLOTS];
    uint64_t home_root; /* node ID of the home's / */
} *persistent;          /* shared memory; outlives a killed worker process */

static struct cache_entry *buckets[BUCKETS];
static uint32_t first_free;
static uint64_t link_epoch; /* counts links, unlinks and renames, which invalidate all cached attributes */
/* The changed_sequence of files without a cache entry, hashed by node ID. */
static uint64_t uncached_changed[UNCACHED_SLOTS];
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

static struct cache_entry *find_locked(uint64_t node) {
    struct cache_entry *cached = buckets[node % BUCKETS];
    while (cached != NULL && cached->node != node) cached = cached->next;
    return cached;
}

static struct cache_entry *get_or_create_locked(uint64_t node) {
    struct cache_entry *cached = find_locked(node);
    if (cached != NULL) return cached;
    cached = calloc(1, sizeof *cached);
    if (cached == NULL) kill_self();
    cached->node = node;
    cached->next = buckets[node % BUCKETS];
    return buckets[node % BUCKETS] = cached;
}

void init_attr_cache(void) {
    persistent = allocate_shared(sizeof *persistent, false);
}

void recover_attr_cache(bool is_restart) {
    if (is_restart) memset(persistent->lock_owners, true, sizeof persistent->lock_owners);
    for (uint32_t i = MAX_SHARED_HANDLES - 1; i > 0; i--) {
        struct shared_handle *shared_handle = &persistent->shared_handles[i];
        if (shared_handle->handle != 0) {
            get_or_create_locked(shared_handle->node)->shared_handle = shared_handle;
            continue;
        }
        shared_handle->next = first_free;
        first_free = i;
    }
}

static void invalidate_locked(uint64_t node, uint64_t sequence, bool drops_grants) {
    struct cache_entry *cached = get_or_create_locked(node);
    cached->changed_sequence = sequence;
    cached->has_attributes = cached->has_listing_end = false;
    drop_contents(node);
    if (!drops_grants) return;
    cached->grant_count = 0;
    cached->can_share = cached->has_no_xattrs = cached->was_opened = false;
}

static int serve_access(const struct cache_entry *cached, const struct fuse_in_header *in) {
    const struct fuse_access_in *wanted = (const void *)(in + 1);
    for (int i = 0; i < cached->grant_count; i++)
        if (cached->grants[i].uid == in->uid && cached->grants[i].mask == wanted->mask) return 0;
    return CACHE_MISS;
}

static int serve_attributes(const struct cache_entry *cached, struct fuse_attr_out *out) {
    if (!cached->has_attributes || cached->link_epoch != link_epoch) return CACHE_MISS;
    *out = (struct fuse_attr_out){.attr_valid = MIN_TTL_S, .attr = cached->attributes};
    return (int)sizeof *out;
}

/* A reader with O_APPEND needs a handle of its own, because that is how a shared file is opened. */
static bool is_read_only(const struct fuse_in_header *in) {
    const struct fuse_open_in *open = (const void *)(in + 1);
    return (open->flags & (O_ACCMODE | O_TRUNC | O_APPEND)) == O_RDONLY;
}

/* Returns the kernel's file handle for a new user of a shared handle. No two opens get the same value. */
static uint64_t make_shared_open(void) {
    uint64_t serial = ++persistent->shared_open_count;
    return serial << 32 | SHARED_OPEN_BIT | serial >> 32;
}

/* Returns the field with the handle of the request's own file, or NULL if the home needs none. */
static uint64_t *handle_field(struct fuse_in_header *in) {
    void *argument = in + 1;
    switch (in->opcode) {
    case FUSE_GETATTR: return (uint64_t *)&((struct fuse_getattr_in *)argument)->fh;
    case FUSE_SETATTR: return (uint64_t *)&((struct fuse_setattr_in *)argument)->fh;
    /* These arguments start with the handle. Requests that write never use a shared handle. */
    case FUSE_READ:
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
    case FUSE_LSEEK:
    case FUSE_COPY_FILE_RANGE: return argument;
    default: return NULL;
    }
}

/* Replaces a handle from make_shared_open() with the home's handle, except in requests that concern locks. */
static void resolve_shared_open(struct shared_handle *shared_handle, struct fuse_in_header *in) {
    uint64_t *handle = handle_field(in);
    if (handle != NULL && (*handle & SHARED_OPEN_BIT) != 0) *handle = shared_handle->handle;
    if (in->opcode == FUSE_SETLK || in->opcode == FUSE_SETLKW) shared_handle->was_locked = true;
}

/*
 * Answers an open with the shared handle. A file qualifies only while its attributes are cached, because the
 * home may not report changes to other files.
 */
static int serve_open(const struct cache_entry *cached, const struct fuse_in_header *in,
                      struct fuse_open_out *out) {
    bool fits = in->opcode == FUSE_OPENDIR || (cached->has_attributes && is_read_only(in));
    if (cached->is_guarded_program &&
        opens_program(((const struct fuse_open_in *)(const void *)(in + 1))->flags))
        return CACHE_MISS;
    if (cached->shared_handle == NULL || !cached->can_share || cached->shared_handle->uid != in->uid || !fits)
        return CACHE_MISS;
    cached->shared_handle->users++;
    *out = (struct fuse_open_out){.fh = make_shared_open(), .open_flags = cached->shared_handle->flags};
    return (int)sizeof *out;
}

/*
 * Answers the release of a shared handle. A release that may drop a lock goes to the home, but the file
 * stays open for the other readers. The count is decremented before the kernel gets the reply, after which
 * the kernel may forget the file.
 */
static int serve_release(const struct cache_entry *cached, const struct fuse_in_header *in) {
    const struct fuse_release_in *release = (const void *)(in + 1);
    if (cached->shared_handle == NULL || (release->fh & SHARED_OPEN_BIT) == 0) return CACHE_MISS;
    /* A resent request may already have been counted. */
    if ((in->unique & RESEND_BIT) == 0) cached->shared_handle->users--;
    return cached->shared_handle->was_locked ? CACHE_MISS : 0;
}

static int serve_xattrs(const struct cache_entry *cached, const struct fuse_in_header *in,
                        struct fuse_getxattr_out *out) {
    if (!cached->has_no_xattrs) return CACHE_MISS;
    if (in->opcode == FUSE_GETXATTR) return -ENODATA;
    *out = (struct fuse_getxattr_out){0};
    return ((const struct fuse_getxattr_in *)(const void *)(in + 1))->size == 0 ? (int)sizeof *out : 0;
}

static int serve_read(const struct fuse_in_header *in, void *body) {
    int size = read_contents(in->nodeid, (const void *)(in + 1), body);
    return size < 0 ? CACHE_MISS : size;
}

/* Whether a listing uses the shared handle, which only a directory whose changes are reported has. */
static bool is_shared_listing(const struct cache_entry *cached, const struct fuse_in_header *in) {
    const struct fuse_read_in *read = (const void *)(in + 1);
    return cached != NULL && cached->shared_handle != NULL && cached->shared_handle->handle == read->fh;
}

/* Answers the request with which the kernel finds the end of a listing. See READ_WANTS_END. */
static int serve_listing(const struct cache_entry *cached, struct fuse_in_header *in) {
    struct fuse_read_in *read = (void *)(in + 1);
    if (!is_shared_listing(cached, in)) return CACHE_MISS;
    if (cached->has_listing_end && cached->listing_end == read->offset && cached->listing_epoch == link_epoch)
        return 0;
    read->read_flags |= READ_WANTS_END;
    return CACHE_MISS;
}

/* Requests a file's contents with the first open. Cached attributes show that the home reports changes. */
static void request_contents_locked(struct fuse_in_header *in) {
    struct cache_entry *cached = find_locked(in->nodeid);
    if (cached == NULL || !cached->has_attributes || cached->was_opened || !is_read_only(in)) return;
    cached->was_opened = true;
    ((struct fuse_open_in *)(void *)(in + 1))->open_flags |= OPEN_WANTS_CONTENTS;
}

static int serve_locked(struct fuse_in_header *in, void *body) {
    const struct cache_entry *cached = find_locked(in->nodeid);
    if (cached == NULL) return CACHE_MISS;
    if (cached->shared_handle != NULL) resolve_shared_open(cached->shared_handle, in);
    switch (in->opcode) {
    case FUSE_GETXATTR:
    case FUSE_LISTXATTR: return serve_xattrs(cached, in, body);
    case FUSE_GETATTR: return serve_attributes(cached, body);
    case FUSE_ACCESS: return serve_access(cached, in);
    case FUSE_OPEN:
    case FUSE_OPENDIR: return serve_open(cached, in, body);
    case FUSE_READ: return serve_read(in, body);
    case FUSE_READDIRPLUS: return serve_listing(cached, in);
    case FUSE_RELEASE:
    case FUSE_RELEASEDIR: return serve_release(cached, in);
    default: return CACHE_MISS;
    }
}

/* Invalidates the entries that a request changes. Called when the request is sent, and again on its reply. */
static void invalidate_for_request_locked(const struct fuse_in_header *in, uint64_t sequence) {
    switch (in->opcode) {
    case FUSE_OPEN:
        /* The home must see every read of a file that may be mapped writable (home/page-twins.h). */
        if (!is_read_only(in)) invalidate_locked(in->nodeid, sequence, false);
        break;
    case FUSE_COPY_FILE_RANGE:
        invalidate_locked(((const struct fuse_copy_file_range_in *)(const void *)(in + 1))->nodeid_out,
                          sequence, false);
        break;
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_LINK:
    case FUSE_RENAME:
    case FUSE_RENAME2:
        link_epoch++;
        invalidate_locked(in->nodeid, sequence, false);
        break;
    case FUSE_CREATE:
    case FUSE_MKDIR:
    case FUSE_MKNOD:
    case FUSE_SYMLINK:
    case FUSE_WRITE:
    case FUSE_FALLOCATE: invalidate_locked(in->nodeid, sequence, false); break;
    case FUSE_SETATTR:
    case FUSE_SETXATTR:
    case FUSE_REMOVEXATTR: invalidate_locked(in->nodeid, sequence, true); break;
    default: break;
    }
}

/*
 * Returns the flag for this file and lock owner. The key includes the file because the kernel reuses the IDs
 * of lock owners.
 */
static bool *lock_owner_slot(uint64_t node, uint64_t owner) {
    return &persistent->lock_owners[(owner ^ node * 0x9E3779B97F4A7C15ULL >> 32) % LOCK_OWNER_SLOTS];
}

int serve_from_cache(struct fuse_in_header *in, uint64_t sequence, void *body) {
    const void *argument = in + 1;
    const char *name = (const char *)argument + sizeof(struct fuse_getxattr_in);
    if (in->opcode == FUSE_IOCTL) return -ENOTTY;
    if (in->opcode == FUSE_GETXATTR && is_path_query(name)) return CACHE_MISS;
    /*
     * Report no extended attributes for /, so that no ACL applies, only the mode bits. Path lookups into
     * /proc and /sys must not depend on the home node.
     */
    if (in->opcode == FUSE_GETXATTR && (in->nodeid == FUSE_ROOT_ID || in->nodeid == persistent->home_root))
        return -ENODATA;
    /*
     * The kernel requests a security attribute before each write, and the value has no effect on this mount.
     */
    if (in->opcode == FUSE_GETXATTR && strncmp(name, "security.", 9) == 0)
        /* EOPNOTSUPP makes ls ask for the SELinux label only once. */
        return strcmp(name, "security.selinux") == 0 ? -EOPNOTSUPP : -ENODATA;
    if (in->opcode == FUSE_FLUSH && !needs_flush(argument) &&
        !*lock_owner_slot(in->nodeid, ((const struct fuse_flush_in *)argument)->lock_owner))
        return 0;
    if (in->opcode == FUSE_SETLK || in->opcode == FUSE_SETLKW)
        *lock_owner_slot(in->nodeid, ((const struct fuse_lk_in *)argument)->owner) = true;
    pthread_mutex_lock(&state_lock);
    int result = serve_locked(in, body);
    if (result == CACHE_MISS && in->opcode == FUSE_OPEN) request_contents_locked(in);
    if (result == CACHE_MISS) invalidate_for_request_locked(in, sequence);
    pthread_mutex_unlock(&state_lock);
    return result;
}

static void cache_attributes(uint64_t node, const struct fuse_attr *attributes, uint64_t ttl_s,
                             uint64_t sequence) {
    if (node == 0 || ttl_s < MIN_TTL_S || uncached_changed[node % UNCACHED_SLOTS] > sequence) return;
    struct cache_entry *cached = get_or_create_locked(node);
    if (cached->changed_sequence > sequence) return;
    cached->attributes = *attributes;
    cached->has_attributes = true;
    cached->link_epoch = link_epoch;
    cached->has_no_xattrs = cached->has_no_xattrs || (attributes->flags & ATTR_NO_XATTRS) != 0;
}

static void cache_listing_end(const struct fuse_in_header *in, uint64_t sequence, uint64_t offset) {
    struct cache_entry *cached = find_locked(in->nodeid);
    if (!is_shared_listing(cached, in) || cached->changed_sequence > sequence) return;
    cached->has_listing_end = true;
    cached->listing_end = offset;
    cached->listing_epoch = link_epoch;
}

static void cache_listing(const struct fuse_in_header *in, uint64_t sequence,
                          struct fuse_out_header *response) {
    char *at = (char *)(response + 1), *end = (char *)response + response->len;
    while (at + FUSE_NAME_OFFSET_DIRENTPLUS < end) {
        struct fuse_direntplus *entry = (void *)at;
        const struct fuse_entry_out *out = &entry->entry_out;
        cache_attributes(out->nodeid, &out->attr, out->attr_valid, sequence);
        if ((entry->dirent.type & DIRENT_IS_LAST) != 0) cache_listing_end(in, sequence, entry->dirent.off);
        entry->dirent.type &= ~DIRENT_IS_LAST;
        at += FUSE_DIRENTPLUS_SIZE(entry);
    }
}

static void cache_access_grant(const struct fuse_in_header *in, uint64_t sequence) {
    struct cache_entry *cached = get_or_create_locked(in->nodeid);
    if (cached->grant_count == MAX_ACCESS_GRANTS || cached->changed_sequence > sequence ||
        uncached_changed[in->nodeid % UNCACHED_SLOTS] > sequence)
        return;
    cached->grants[cached->grant_count].uid = in->uid;
    cached->grants[cached->grant_count++].mask =
        ((const struct fuse_access_in *)(const void *)(in + 1))->mask;
}

/* The file must have no shared handle yet, and a slot must be free. */
static void add_shared_handle(struct cache_entry *cached, struct shared_handle contents) {
    uint64_t handle = contents.handle;
    cached->shared_handle = &persistent->shared_handles[first_free];
    first_free = cached->shared_handle->next;
    contents.handle = 0;
    *cached->shared_handle = contents;
    /* Last, because a slot with a handle is valid for the worker that replaces this one. */
    __atomic_store_n(&cached->shared_handle->handle, handle, __ATOMIC_RELEASE);
}

static void cache_handle(const struct fuse_in_header *in, const struct fuse_open_out *out) {
    struct cache_entry *cached = get_or_create_locked(in->nodeid);
    bool is_cacheable = in->opcode == FUSE_OPEN ? (out->open_flags & FOPEN_DIRECT_IO) == 0
                                                : (out->open_flags & FOPEN_CACHE_DIR) != 0;
    if (!is_cacheable || !is_read_only(in) || (out->open_flags & OPEN_NOT_SHAREABLE) != 0) return;
    cached->is_guarded_program = (out->open_flags & OPEN_GUARDED_PROGRAM) != 0;
    /* The home has permitted this user to open the file again, so sharing may resume. */
    if (cached->shared_handle != NULL)
        cached->can_share = cached->can_share || cached->shared_handle->uid == in->uid;
    if (cached->shared_handle != NULL || first_free == 0) return;
    uint32_t flags = in->opcode == FUSE_OPEN ? FOPEN_KEEP_CACHE : out->open_flags;
    add_shared_handle(cached,
                      (struct shared_handle){
                          .node = in->nodeid, .handle = out->fh, .uid = in->uid, .flags = flags, .users = 1});
    cached->can_share = true;
}

bool has_handle_capacity(void) {
    pthread_mutex_lock(&state_lock);
    bool has_capacity = first_free != 0;
    pthread_mutex_unlock(&state_lock);
    return has_capacity;
}

uint64_t cache_opened_entry(const struct fuse_in_header *in, uint64_t kernel_unique, uint64_t sequence,
                            struct fuse_out_header *response) {
    const struct opened_entry *out = (const void *)(response + 1);
    if (in->opcode != FUSE_LOOKUP || response->error != 0 || response->len < sizeof *response + sizeof *out ||
        !S_ISREG(out->entry.attr.mode))
        return 0;
    size_t content_bytes = response->len - sizeof *response - sizeof *out;
    uint64_t node = out->entry.nodeid, handle = out->open.fh;
    response->len = sizeof *response + sizeof out->entry;
    /* A killed worker may have kept or released this handle already. */
    if ((kernel_unique & RESEND_BIT) != 0 || node == 0 || handle == 0) return 0;
    pthread_mutex_lock(&state_lock);
    struct cache_entry *cached = get_or_create_locked(node);
    bool is_kept =
        cached->shared_handle == NULL && first_free != 0 && (out->open.open_flags & OPEN_NOT_SHAREABLE) == 0;
    if (is_kept) {
        add_shared_handle(cached,
                          (struct shared_handle){
                              .node = node, .handle = handle, .uid = in->uid, .flags = FOPEN_KEEP_CACHE});
        cached->is_guarded_program = (out->open.open_flags & OPEN_GUARDED_PROGRAM) != 0;
        /* After a change, the home must check the permissions and read the contents again. */
        cached->can_share = cached->was_opened = out->entry.attr_valid >= MIN_TTL_S &&
                                                 cached->changed_sequence <= sequence &&
                                                 uncached_changed[node % UNCACHED_SLOTS] <= sequence;
        if (cached->can_share && content_bytes > 0) keep_contents(node, handle, out + 1, content_bytes);
    }
    pthread_mutex_unlock(&state_lock);
    return is_kept ? 0 : handle;
}

/* Gives the open that has supplied the shared handle its own file handle, like all later opens. */
static void hide_shared_handle(uint64_t node, struct fuse_open_out *out) {
    const struct shared_handle *shared_handle = get_or_create_locked(node)->shared_handle;
    if (shared_handle != NULL && shared_handle->handle == out->fh) out->fh = make_shared_open();
}

/* Removes and returns the attributes that the home appended to a reply, or returns NULL. */
static const struct fuse_attr_out *strip_trailing_attributes(uint32_t opcode,
                                                             struct fuse_out_header *response) {
    const struct fuse_attr_out *attributes;
    if (!has_trailing_attributes(opcode)) return NULL;
    response->len -= (uint32_t)sizeof *attributes;
    return (const void *)((const char *)response + response->len);
}

/* Removes the contents that the home appended to the reply to a FUSE_OPEN, and returns their size. */
static size_t strip_contents(uint32_t opcode, struct fuse_out_header *response) {
    const size_t fixed = sizeof *response + sizeof(struct fuse_open_out) + sizeof(struct fuse_attr_out);
    size_t size = opcode == FUSE_OPEN && response->len > fixed ? response->len - fixed : 0;
    response->len -= (uint32_t)size;
    return size;
}

/* Returns how many bytes cache_reply() reads from the start of a successful reply's body. */
static size_t cached_body_bytes(uint32_t opcode) {
    switch (opcode) {
    case FUSE_LOOKUP:
    case FUSE_CREATE:
    case FUSE_MKDIR: return sizeof(struct fuse_entry_out);
    case FUSE_GETATTR:
    case FUSE_SETATTR: return sizeof(struct fuse_attr_out);
    case FUSE_OPEN:
    case FUSE_OPENDIR: return sizeof(struct fuse_open_out);
    default: return 0;
    }
}

/* Whether a successful reply has its fixed part, and aligned trailing attributes where those are due. */
static bool is_complete_reply(uint32_t opcode, const struct fuse_out_header *response) {
    size_t size = response->len - sizeof *response, needed = cached_body_bytes(opcode);
    if (!has_trailing_attributes(opcode)) return size >= needed;
    return size >= needed + sizeof(struct fuse_attr_out) && size % _Alignof(struct fuse_attr_out) == 0;
}

void cache_reply(const struct fuse_in_header *in, uint64_t sequence, uint64_t next_sequence,
                 struct fuse_out_header *response) {
    const void *body = response + 1;
    const struct fuse_entry_out *entry = body;
    const struct fuse_attr_out *attributes = body;
    size_t content_bytes = strip_contents(in->opcode, response);
    if (response->error == 0 && !is_complete_reply(in->opcode, response))
        *response =
            (struct fuse_out_header){.len = sizeof *response, .error = -EIO, .unique = response->unique};
    if (response->error != 0) return;
    const struct fuse_attr_out *trailing = strip_trailing_attributes(in->opcode, response);
    pthread_mutex_lock(&state_lock);
    const struct cache_entry *cached = find_locked(in->nodeid);
    uint64_t changed_sequence =
        cached != NULL ? cached->changed_sequence : uncached_changed[in->nodeid % UNCACHED_SLOTS];
    invalidate_for_request_locked(in, next_sequence);
    if (trailing != NULL && changed_sequence <= sequence)
        cache_attributes(in->nodeid, &trailing->attr, trailing->attr_valid, next_sequence);
    if (content_bytes > 0 && changed_sequence <= sequence && trailing->attr_valid >= MIN_TTL_S)
        keep_contents(in->nodeid, ((const struct fuse_open_out *)body)->fh, trailing + 1, content_bytes);
    if (in->opcode == FUSE_LOOKUP && in->nodeid == FUSE_ROOT_ID &&
        strcmp((const char *)(in + 1), HOME_ROOT_NAME) == 0)
        persistent->home_root = entry->nodeid;
    switch (in->opcode) {
    case FUSE_LOOKUP:
    case FUSE_CREATE:
    case FUSE_MKDIR: cache_attributes(entry->nodeid, &entry->attr, entry->attr_valid, sequence); break;
    case FUSE_READDIRPLUS: cache_listing(in, sequence, response); break;
    case FUSE_GETATTR:
        cache_attributes(in->nodeid, &attributes->attr, attributes->attr_valid, sequence);
        break;
    case FUSE_SETATTR:
        cache_attributes(in->nodeid, &attributes->attr, attributes->attr_valid, next_sequence);
        break;
    case FUSE_ACCESS: cache_access_grant(in, sequence); break;
    case FUSE_OPEN:
    case FUSE_OPENDIR:
        cache_handle(in, body);
        hide_shared_handle(in->nodeid, (void *)(response + 1));
        break;
    default: break;
    }
    pthread_mutex_unlock(&state_lock);
}

void invalidate_cached_node(uint64_t node, uint64_t next_sequence) {
    pthread_mutex_lock(&state_lock);
    /* Create no entry for an unknown node ID, because the home could send any number of those. */
    if (find_locked(node) == NULL) uncached_changed[node % UNCACHED_SLOTS] = next_sequence;
    else invalidate_locked(node, next_sequence, true);
    pthread_mutex_unlock(&state_lock);
}

uint64_t evict_cached_node(uint64_t node) {
    uint64_t handle = 0;
    pthread_mutex_lock(&state_lock);
    struct cache_entry **at = &buckets[node % BUCKETS], *cached;
    while (*at != NULL && (*at)->node != node) at = &(*at)->next;
    cached = *at;
    drop_contents(node);
    if (cached != NULL && cached->shared_handle != NULL && cached->shared_handle->users > 0) {
        /*
         * The handle still has users. Either the kernel has forgotten only some of its lookups, or a killed
         * worker left the count too high and the node ID will soon belong to another file. Keep the handle,
         * but stop sharing it.
         */
        invalidate_locked(node, cached->changed_sequence, true);
        cached->shared_handle->uid = UNPRIVILEGED_UID;
    } else if (cached != NULL) {
        struct shared_handle *shared_handle = cached->shared_handle;
        if (shared_handle != NULL) {
            handle = shared_handle->handle;
            shared_handle->handle = 0;
            shared_handle->next = first_free;
            first_free = (uint32_t)(shared_handle - persistent->shared_handles);
        }
        *at = cached->next;
        free(cached);
    }
    pthread_mutex_unlock(&state_lock);
    return handle;
}
