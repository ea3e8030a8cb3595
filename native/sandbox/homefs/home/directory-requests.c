/*
 * FUSE handler for directory listings, with or without the entries' attributes. Part of the homefs file
 * server, which runs on the home node with the user's credentials. See replies.h for the calling convention.
 */
#include "sandbox/homefs/home/directory-requests.h"

#include "sandbox/homefs/home/entries.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/hidden-paths.h"
#include "sandbox/homefs/home/inodes.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { LISTING_LOCKS = 64 };

struct linux_dirent64 {
    uint64_t d_ino;
    int64_t d_off;
    uint16_t d_reclen;
    uint8_t d_type;
    char d_name[];
};

struct listing {
    const struct request *request;
    char *at, *end;
    struct fuse_dirent *last; /* NULL: the listing is empty */
    int directory;
    bool with_attributes;
};

static void add_attributes(const struct listing *listing, struct fuse_entry_out *out, const char *name) {
    struct fuse_entry_out entry;
    bool is_dot_entry = strcmp(name, ".") == 0 || strcmp(name, "..") == 0;
    if (is_dot_entry ||
        find_entry(&entry, listing->directory, (uint32_t)listing->request->in.nodeid, name, true) != 0)
        return;
    if (entry.nodeid != 0) *out = entry;
}

/* Appends one entry to the listing. Returns false if the entry does not fit. */
static bool add_name(struct listing *listing, const struct linux_dirent64 *from) {
    if (from->d_type == 12 /* DT_SOCK */ && is_session_socket(listing->directory, from->d_name)) return true;
    size_t length = strlen(from->d_name);
    size_t prefix_bytes = listing->with_attributes ? offsetof(struct fuse_direntplus, dirent) : 0;
    size_t size = FUSE_DIRENT_ALIGN(prefix_bytes + FUSE_NAME_OFFSET + length);
    if (size > (size_t)(listing->end - listing->at)) return false;
    memset(listing->at, 0, size);
    if (listing->with_attributes) add_attributes(listing, (void *)listing->at, from->d_name);
    struct fuse_dirent *entry = (void *)(listing->at + prefix_bytes);
    entry->ino = from->d_ino;
    entry->off = (uint64_t)from->d_off;
    entry->namelen = (uint32_t)length;
    entry->type = from->d_type;
    memcpy(entry->name, from->d_name, length);
    listing->at += size;
    listing->last = entry;
    return true;
}

/*
 * Serializes lseek and getdents on a handle. Several processes may list one open directory concurrently, each
 * at its own offset.
 */
static pthread_mutex_t *lock_for(uint64_t handle) {
    static pthread_mutex_t locks[LISTING_LOCKS] = {[0 ... LISTING_LOCKS - 1] = PTHREAD_MUTEX_INITIALIZER};
    return &locks[handle % LISTING_LOCKS];
}

static int list_directory(struct request *request, int directory) {
    static __thread _Alignas(8) char names[1 << 15];
    const struct fuse_read_in *in = (const void *)request->argument;
    struct stat file;
    /*
     * Names that must never be served (hidden-paths.c) are checked against the directory that the request's
     * FUSE node ID identifies, so the handle must be that same directory.
     */
    if (fstat(directory, &file) != 0 || find_node(&file) != request->in.nodeid) return -EBADF;
    char *body = request->reply->body;
    struct listing listing = {.request = request,
                              .at = body,
                              .end = body + (in->size < MAX_DATA_BYTES ? in->size : MAX_DATA_BYTES),
                              .directory = directory,
                              .with_attributes = request->in.opcode == FUSE_READDIRPLUS};
    /* Read about as many entries as fit in the reply, so that few entries have to be read twice. */
    size_t wanted = (size_t)(listing.end - body) / (listing.with_attributes ? 5 : 1);
    wanted = wanted < 1024 ? 1024 : wanted > sizeof names ? sizeof names : wanted;
    pthread_mutex_lock(lock_for(in->fh));
    long length = lseek(directory, (off_t)in->offset, SEEK_SET) < 0 ? -1 : 1;
    for (bool has_capacity = true; has_capacity && length > 0;) {
        length = syscall(SYS_getdents64, directory, names, wanted);
        for (long at = 0; at < length && has_capacity;) {
            const struct linux_dirent64 *from = (const void *)(names + at);
            has_capacity = add_name(&listing, from);
            at += from->d_reclen;
        }
    }
    pthread_mutex_unlock(lock_for(in->fh));
    if (length == 0 && listing.last != NULL && (in->read_flags & READ_WANTS_END) != 0)
        listing.last->type |= DIRENT_IS_LAST;
    return length < 0 && listing.at == body ? -errno : (int)(listing.at - body);
}

/* Handles FUSE_READDIR and FUSE_READDIRPLUS. */
int do_readdir(struct request *request) {
    const struct fuse_read_in *in = (const void *)request->argument;
    int node = pin_node(request->in.nodeid); /* a FUSE_FORGET may arrive during the listing */
    if (node < 0) return node;
    int directory = pin_handle(in->fh);
    int result = directory < 0 ? directory : list_directory(request, directory);
    if (directory >= 0) unpin_handle(in->fh);
    unpin_node(request->in.nodeid);
    return result;
}
