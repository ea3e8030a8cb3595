/* Invalidates a file's last page before the kernel gets the reply to an append. See append-replies.h. */
#include "sandbox/homefs/remote/append-replies.h"

#include "base/io/byte-queue.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/remote/fuse-connections.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

struct append_reply {
    struct append_reply *next;
    uint64_t kernel_unique, node, offset;
    struct fuse_write_out result;
};

/*
 * One bit per FUSE node ID: the kernel may have cached the page that contains the end of the file. A new
 * worker process starts with no bits, because the home then invalidates everything.
 */
static _Atomic uint64_t was_read[MAX_NODES / 64];
static struct append_reply *first, **last = &first;
static pthread_mutex_t queue_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t queued = PTHREAD_COND_INITIALIZER;

void note_page_read(const struct fuse_in_header *in) {
    if (in->opcode == FUSE_READ && fills_page_cache((const void *)(in + 1)))
        was_read[in->nodeid % MAX_NODES / 64] |= 1ULL << in->nodeid % 64;
}

/* Clears the file's bit in `was_read`, and returns the previous value. */
static bool take_read_bit(uint64_t node) {
    uint64_t bit = 1ULL << node % 64;
    return (atomic_fetch_and(&was_read[node % MAX_NODES / 64], ~bit) & bit) != 0;
}

/*
 * Only direct I/O names a lock owner. A descriptor that got O_APPEND from fcntl(2) writes through the page
 * cache, and keeps the last page locked until the reply, so an invalidation would deadlock. A write to a
 * shared file can also land behind the offset that the kernel assumes.
 */
static bool is_direct_append(const struct fuse_write_in *write) {
    const bool appends = (write->flags & O_APPEND) != 0 || (write->write_flags & TRANSFER_USES_OFFSET) != 0;
    return appends && (write->write_flags & FUSE_WRITE_LOCKOWNER) != 0;
}

bool reply_after_invalidating(const struct fuse_in_header *in, uint64_t kernel_unique,
                              const struct fuse_out_header *response) {
    const struct fuse_write_in *write = (const void *)(in + 1);
    const struct fuse_write_out *result = (const void *)(response + 1);
    if (in->opcode != FUSE_WRITE || response->error != 0 ||
        response->len != sizeof *response + sizeof *result || !is_direct_append(write) ||
        !take_read_bit(in->nodeid))
        return false;
    struct append_reply *reply = malloc(sizeof *reply);
    if (reply == NULL) kill_self();
    *reply = (struct append_reply){NULL, kernel_unique, in->nodeid, write->offset, *result};
    pthread_mutex_lock(&queue_lock);
    *last = reply;
    last = &reply->next;
    pthread_cond_signal(&queued);
    pthread_mutex_unlock(&queue_lock);
    return true;
}

static struct append_reply *await_reply(void) {
    pthread_mutex_lock(&queue_lock);
    while (first == NULL) pthread_cond_wait(&queued, &queue_lock);
    struct append_reply *reply = first;
    first = reply->next;
    if (first == NULL) last = &first;
    pthread_mutex_unlock(&queue_lock);
    return reply;
}

void *write_append_replies(void *unused) {
    for (;;) {
        struct append_reply *reply = await_reply();
        const struct {
            struct fuse_out_header head;
            struct fuse_notify_inval_inode_out inode; /* a length of 0 covers the rest of the file */
        } invalidation = {{.len = sizeof invalidation, .error = FUSE_NOTIFY_INVAL_INODE},
                          {.ino = reply->node, .off = (int64_t)reply->offset}};
        notify_kernel(&invalidation.head);
        reply_to_kernel(reply->kernel_unique, 0, &reply->result, sizeof reply->result);
        free(reply);
    }
    return unused;
}
