/*
 * Reply cache of the homefs file server on the home node. The remote end resends unanswered FUSE requests
 * after a reconnection, and no request may take effect twice. A resent request therefore gets the stored
 * reply. A request that was in flight when a worker process was killed is flagged as in doubt, so that its
 * handler can check whether the change already happened.
 */
#include "sandbox/homefs/home/replies.h"

#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/home/watches.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>

enum {
    /*
     * Each remote thread waits for one reply at a time, so a broken connection loses about one reply per
     * thread.
     */
    MAX_CACHED_REPLIES = 8192,
    /*
     * The size of a FUSE_CREATE reply: an entry, an open file and the directory's attributes. Requests with
     * longer replies can safely be executed again.
     */
    CACHED_REPLY_BYTES = 264,
    MAX_IN_FLIGHT = 2048,
};

struct cached_reply {
    uint32_t opcode;
    union {
        struct fuse_out_header head;
        char bytes[CACHED_REPLY_BYTES];
    };
};

struct reply_cache {
    uint32_t next;
    uint64_t uniques[MAX_CACHED_REPLIES]; /* request ID of each `cached` slot; 0: being written */
    struct cached_reply cached[MAX_CACHED_REPLIES];
    struct in_flight_request in_flight[MAX_IN_FLIGHT];
};

static struct reply_cache *reply_cache; /* shared memory; outlives a killed worker process */
static struct in_flight_request in_doubt_requests[MAX_IN_FLIGHT];
static struct tls_link *connection;
/* `cache_lock` is never held across a blocking call. `send_lock` is held while sending. */
static pthread_mutex_t cache_lock = PTHREAD_MUTEX_INITIALIZER, send_lock = PTHREAD_MUTEX_INITIALIZER;

void init_replies(void) {
    reply_cache = allocate_shared(sizeof *reply_cache, false);
}

void recover_replies(void) {
    memcpy(in_doubt_requests, reply_cache->in_flight, sizeof in_doubt_requests);
    memset(reply_cache->in_flight, 0, sizeof reply_cache->in_flight);
}

void set_reply_link(struct tls_link *next) {
    pthread_mutex_lock(&send_lock);
    connection = next;
    pthread_mutex_unlock(&send_lock);
}

bool has_reply_link(void) {
    return __atomic_load_n(&connection, __ATOMIC_RELAXED) != NULL;
}

static void clear_entry_ttl(struct fuse_entry_out *entry) {
    entry->entry_valid = entry->attr_valid = 0;
    entry->entry_valid_nsec = entry->attr_valid_nsec = 0;
}

/*
 * Makes an entry uncacheable if `all` is set, or if the entry's file has changed since `since`, an earlier
 * value of current_change_count() (see watches.h).
 */
static void clear_entry_ttl_if_changed(struct fuse_entry_out *entry, uint64_t since, bool all) {
    if (all || has_changed(since, (uint32_t)entry->nodeid)) clear_entry_ttl(entry);
}

/*
 * Zeroes the cache timeouts of reply data that may be stale. The file may have changed after the reply was
 * built, and the invalidation may have overtaken the reply. `all` affects the whole reply, and is set if the
 * request's own file or directory has changed, or the reply comes from the cache.
 */
static void clear_stale_ttls(uint32_t opcode, struct fuse_out_header *head, uint64_t since, bool all) {
    char *body = (char *)(head + 1), *end = (char *)head + head->len;
    if (head->error != 0) return;
    if (all && has_trailing_attributes(opcode))
        ((struct fuse_attr_out *)(void *)(end - sizeof(struct fuse_attr_out)))->attr_valid = 0;
    switch (opcode) {
    case FUSE_LOOKUP:
    case FUSE_MKNOD:
    case FUSE_MKDIR:
    case FUSE_SYMLINK:
    case FUSE_LINK:
    case FUSE_CREATE:
    case FUSE_TMPFILE: clear_entry_ttl_if_changed((void *)body, since, all); break;
    case FUSE_GETATTR:
    case FUSE_SETATTR:
        if (all) ((struct fuse_attr_out *)(void *)body)->attr_valid = 0;
        break;
    case FUSE_READDIRPLUS:
        while (body < end) {
            struct fuse_direntplus *entry = (void *)body;
            clear_entry_ttl_if_changed(&entry->entry_out, since, all);
            body += FUSE_DIRENTPLUS_SIZE(entry);
        }
        break;
    default: break;
    }
}

/* The caller holds `send_lock`. */
static void transmit(const struct fuse_out_header *head) {
    if (connection == NULL) return;
    if (!tls_link_send(connection, head, head->len)) {
        tls_link_shutdown(connection);
        connection = NULL;
    }
}

static void store_reply(const struct request *request) {
    const struct fuse_out_header *head = &request->reply->head;
    /* The remote end repeats these requests with the same ID, and needs a new decision each time. */
    bool is_final = request->in.opcode != FUSE_GETATTR && head->error != -RECALL_PENDING;
    pthread_mutex_lock(&cache_lock);
    if (is_final && head->len <= CACHED_REPLY_BYTES) {
        uint32_t at = reply_cache->next++ % MAX_CACHED_REPLIES;
        reply_cache->uniques[at] = 0;
        reply_cache->cached[at].opcode = request->in.opcode;
        memcpy(reply_cache->cached[at].bytes, head, head->len);
        __atomic_store_n(&reply_cache->uniques[at], head->unique, __ATOMIC_RELEASE);
    }
    request->in_flight->unique = 0;
    pthread_mutex_unlock(&cache_lock);
}

void send_reply(struct request *request, int result) {
    struct fuse_out_header *head = &request->reply->head;
    size_t size = sizeof *head + (result > 0 ? (size_t)result : 0);
    *head = (struct fuse_out_header){
        .len = (uint32_t)size, .error = result < 0 ? result : 0, .unique = request->in.unique};
    if (!expects_reply(request->in.opcode)) return;
    store_reply(request);
    pthread_mutex_lock(&send_lock);
    if (request->change_count != current_change_count())
        clear_stale_ttls(request->in.opcode, head, request->change_count,
                         has_changed(request->change_count, (uint32_t)request->in.nodeid));
    head->len += request->content_bytes;
    transmit(head);
    pthread_mutex_unlock(&send_lock);
}

bool send_notification(const struct fuse_out_header *notification) {
    pthread_mutex_lock(&send_lock);
    transmit(notification);
    bool sent = connection != NULL;
    pthread_mutex_unlock(&send_lock);
    return sent;
}

static bool is_in_flight(uint64_t unique) {
    for (int i = 0; i < MAX_IN_FLIGHT; i++)
        if (reply_cache->in_flight[i].unique == unique) return true;
    return false;
}

static void check_in_doubt(struct request *request) {
    for (int i = 0; i < MAX_IN_FLIGHT; i++) {
        if (in_doubt_requests[i].unique != request->in.unique) continue;
        request->is_in_doubt = true;
        request->in_flight->prior_state = in_doubt_requests[i].prior_state;
        in_doubt_requests[i].unique = 0;
    }
}

static struct in_flight_request *find_free_slot(void) {
    static int last;
    for (int i = 0; i < MAX_IN_FLIGHT; i++) {
        last = (last + 1) % MAX_IN_FLIGHT;
        if (reply_cache->in_flight[last].unique == 0) return &reply_cache->in_flight[last];
    }
    return NULL;
}

/* Returns the stored reply, or NULL. The caller holds `cache_lock`. */
static const struct cached_reply *find_cached_reply(uint64_t unique) {
    for (int i = 0; i < MAX_CACHED_REPLIES; i++)
        if (reply_cache->uniques[i] == unique) return &reply_cache->cached[i];
    return NULL;
}

static bool record_in_flight(struct request *request) {
    request->in_flight = find_free_slot();
    if (request->in_flight == NULL) return false;
    request->in_flight->prior_state = 0;
    request->in_flight->unique = request->in.unique;
    return true;
}

bool begin_request(struct request *request) {
    struct cached_reply replay;
    bool is_resent = (request->in.unique & RESEND_BIT) != 0;
    const struct cached_reply *cached = NULL;
    request->in.unique &= ~RESEND_BIT;
    request->is_in_doubt = false;
    request->content_bytes = 0;
    request->change_count = current_change_count();
    if (!expects_reply(request->in.opcode)) return true;
    pthread_mutex_lock(&cache_lock);
    bool is_accepted = !(is_resent && is_in_flight(request->in.unique));
    if (is_accepted && is_resent) cached = find_cached_reply(request->in.unique);
    if (cached != NULL) replay = *cached;
    else if (is_accepted) is_accepted = record_in_flight(request);
    if (is_accepted && cached == NULL && is_resent) check_in_doubt(request);
    pthread_mutex_unlock(&cache_lock);
    if (cached == NULL) return is_accepted;
    clear_stale_ttls(replay.opcode, &replay.head, 0, true);
    pthread_mutex_lock(&send_lock);
    transmit(&replay.head);
    pthread_mutex_unlock(&send_lock);
    return false;
}
