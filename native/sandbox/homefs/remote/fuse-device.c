/*
 * The /dev/fuse side of `krg-homefs remote`. Reads the requests of the remote node's kernel, forwards those
 * that the local cache cannot answer to the file server on the home node, and writes replies and
 * invalidations back to the kernel. Each request is kept until its reply arrives, and is resent after a
 * reconnection.
 */
#include "sandbox/homefs/remote/fuse-device.h"

#include "base/io/byte-queue.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/remote/append-replies.h"
#include "sandbox/homefs/remote/attr-cache.h"
#include "sandbox/homefs/remote/change-events.h"
#include "sandbox/homefs/remote/dry-runs.h"
#include "sandbox/homefs/remote/fuse-connections.h"
#include "sandbox/homefs/remote/held-calls.h"
#include "sandbox/homefs/remote/mapped-reads.h"
#include "sandbox/homefs/remote/request-origin.h"
#include "sandbox/homefs/remote/shared-transfers.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/*
 * MAX_PENDING_BYTES provides backpressure. This process's memory cannot be swapped, so beyond the limit,
 * written data waits in the memory of the writing processes.
 */
enum { BUCKETS = 4096, MAX_PENDING_BYTES = 32 << 20, MAX_REPEATED = 1 << 15 };
/* How long a process that closes a file, or that was killed, waits for the home before being released. */
static const long long FLUSH_TIMEOUT_US = 2000000, KILLED_TIMEOUT_US = 500000;
static const long long REPEAT_DELAY_US = 1000000;
static const int POLL_INTERVAL_MS = 20, MOUNT_RETRY_MS = 2, STALL_CHECK_INTERVAL_S = 1;

/* A request that was sent to the home and has no reply yet. */
struct pending_request {
    struct pending_request *next;
    uint64_t sequence;
    uint64_t kernel_unique; /* the kernel's request ID; 0: the kernel expects no reply */
    uint32_t thread;        /* TID of the waiting thread */
    long long since_us;
    bool interrupted, blocks_caller; /* `blocks_caller`: counted in wait_stats */
    struct fuse_in_header in;        /* the request's body follows */
};

static struct wait_stats *stats; /* shared memory; outlives a killed worker process */
static struct pending_request *buckets[BUCKETS];
static uint64_t sequence;
static int interrupted_count, blocking_count;
static long long blocking_since_us; /* valid while blocking_count > 0 */
static size_t pending_bytes;
static _Atomic bool is_reading_device; /* while false, FUSE_INTERRUPT requests are not received */
static struct tls_link *connection;
/* Confirms the latest marker. Protected by `send_lock`. */
static struct fuse_in_header confirmation = {.len = sizeof confirmation, .opcode = OPCODE_APPLIED};
/* Lock order: `send_lock`, then `state_lock`. A sender holds `state_lock` only briefly. */
static pthread_mutex_t send_lock = PTHREAD_MUTEX_INITIALIZER, state_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t interrupted = PTHREAD_COND_INITIALIZER, answered = PTHREAD_COND_INITIALIZER;

void init_fuse_device(int device, int mounter) {
    init_fuse_connections(device, mounter);
    init_shared_transfers();
    stats = allocate_shared(sizeof *stats, false);
}

struct wait_stats get_wait_stats(void) {
    pthread_mutex_lock(&state_lock);
    struct wait_stats snapshot = *stats;
    if (blocking_count > 0) snapshot.total_us += (uint64_t)(now_us() - blocking_since_us);
    pthread_mutex_unlock(&state_lock);
    return snapshot;
}

/*
 * Whether a request counts as time spent waiting for the home. Releases are asynchronous, and a blocking lock
 * request waits for another process.
 */
static bool counts_as_wait(uint32_t opcode) {
    return opcode != FUSE_RELEASE && opcode != FUSE_RELEASEDIR && opcode != FUSE_SETLKW;
}

static struct pending_request **find_locked(uint64_t unique) {
    struct pending_request **at = &buckets[(unique >> 1) % BUCKETS];
    while (*at != NULL && (*at)->in.unique != unique) at = &(*at)->next;
    return at;
}

static struct pending_request *remove_pending(uint64_t unique) {
    pthread_mutex_lock(&state_lock);
    struct pending_request **at = find_locked(unique), *pending = *at;
    if (pending != NULL) *at = pending->next;
    if (pending != NULL && pending->interrupted) interrupted_count--;
    if (pending != NULL) pending_bytes -= pending->in.len;
    if (pending != NULL && pending->blocks_caller) {
        stats->count++;
        if (--blocking_count == 0) stats->total_us += (uint64_t)(now_us() - blocking_since_us);
    }
    pthread_cond_signal(&answered);
    pthread_mutex_unlock(&state_lock);
    return pending;
}

/* The caller holds `send_lock`. */
static void send_locked(const struct fuse_in_header *in) {
    if (connection != NULL && !tls_link_send(connection, in, in->len)) {
        tls_link_shutdown(connection);
        connection = NULL;
    }
}

/*
 * Completes the copy of a request that has been sent, unless the reply has arrived. Only a resend needs a
 * write's data, so the copy can overlap with the home's work. The caller holds `send_lock`.
 */
static void keep_rest_locked(uint64_t unique, const struct fuse_in_header *in, size_t offset) {
    pthread_mutex_lock(&state_lock);
    struct pending_request *pending = *find_locked(unique);
    if (pending != NULL) memcpy((char *)&pending->in + offset, (const char *)in + offset, in->len - offset);
    pthread_mutex_unlock(&state_lock);
}

/* Records a request as pending, and sends the request to the home. */
static void forward_request(struct fuse_in_header *in, uint64_t kernel_unique, uint32_t tree_pid) {
    uint32_t thread = in->pid;
    const uint64_t unique = in->unique;
    const size_t head_bytes = in->opcode == FUSE_WRITE ? sizeof *in + sizeof(struct fuse_write_in) : in->len;
    in->pid = tree_pid;
    pthread_mutex_lock(&send_lock);
    if (expects_reply(in->opcode)) {
        struct pending_request *pending = malloc(sizeof *pending - sizeof *in + in->len);
        if (pending == NULL) kill_self();
        pending->kernel_unique = kernel_unique;
        pending->thread = thread;
        pending->since_us = now_us();
        pending->interrupted = false;
        pending->blocks_caller = kernel_unique != 0 && counts_as_wait(in->opcode);
        memcpy(&pending->in, in, head_bytes);
        pthread_mutex_lock(&state_lock);
        struct pending_request **at = find_locked(in->unique);
        pending->sequence = sequence++;
        pending->next = NULL;
        *at = pending;
        pending_bytes += in->len;
        if (pending->blocks_caller && blocking_count++ == 0) blocking_since_us = pending->since_us;
        pthread_mutex_unlock(&state_lock);
    }
    in->unique |= kernel_unique & RESEND_BIT;
    send_locked(in);
    if (head_bytes < in->len) keep_rest_locked(unique, in, head_bytes);
    pthread_mutex_unlock(&send_lock);
}

/* Closes a handle at the home that the kernel does not use. */
static void release_handle(uint64_t node, uint64_t handle) {
    static _Atomic uint32_t count; /* for request IDs: even like the kernel's, but far higher */
    struct {
        struct fuse_in_header in;
        struct fuse_release_in release;
    } message = {.in = {.len = sizeof message, .opcode = FUSE_RELEASE, .nodeid = node},
                 .release = {.fh = handle}};
    message.in.unique = 1ULL << 62 | (uint64_t)getpid() << 32 | ++count << 1;
    forward_request(&message.in, 0, NO_TREE);
}

/*
 * Evicts a file that the kernel has forgotten from the cache, and closes the handle at the home that the
 * file's read-only opens shared.
 */
static void release_shared(uint64_t node) {
    uint64_t handle = evict_cached_node(node);
    release_stub(node);
    if (handle != 0) release_handle(node, handle);
}

static void forget_files(const struct fuse_in_header *in) {
    const struct fuse_batch_forget_in *batch = (const void *)(in + 1);
    const struct fuse_forget_one *entries = (const void *)(batch + 1);
    if (in->opcode == FUSE_FORGET) release_shared(in->nodeid);
    for (uint32_t i = 0; in->opcode == FUSE_BATCH_FORGET && i < batch->count; i++)
        release_shared(entries[i].nodeid);
}

static void record_interrupt(struct fuse_in_header *in) {
    struct fuse_interrupt_in *interrupt = (void *)(in + 1);
    interrupt->unique &= ~RESEND_BIT;
    pthread_mutex_lock(&state_lock);
    struct pending_request *pending = *find_locked(interrupt->unique);
    if (pending != NULL && !pending->interrupted) {
        pending->interrupted = true;
        interrupted_count++;
        pthread_cond_signal(&interrupted);
    }
    pthread_mutex_unlock(&state_lock);
}

static struct port_barrier *ports;

void set_port_barrier(struct port_barrier *barrier) {
    ports = barrier;
}

/* Whether a program on another node can observe the request's effect, such as a file with a port number. */
static bool is_observable(const struct fuse_in_header *in) {
    switch (in->opcode) {
    case FUSE_LOOKUP:
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_GETATTR:
    case FUSE_READLINK:
    case FUSE_OPEN:
    case FUSE_READ:
    case FUSE_STATFS:
    case FUSE_GETXATTR:
    case FUSE_LISTXATTR:
    case FUSE_INIT:
    case FUSE_OPENDIR:
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
    case FUSE_ACCESS:
    case FUSE_INTERRUPT: return false;
    default: return true;
    }
}

/*
 * Asks the home to open the file along with the lookup. FUSE does not tell the purpose of a lookup, and a
 * guess would make a stat(2) read the file at home, so the thread's system call decides.
 */
static void mark_opening_lookup(struct fuse_in_header *in) {
    /*
     * An inspection costs about a fifth of a lookup on a fast network. After this many consecutive lookups
     * for other purposes, as in tar or make, only one in this many is inspected.
     */
    enum { SAMPLING_INTERVAL = 16 };
    static unsigned other_count; /* only one thread reads requests */
    if (in->opcode != FUSE_LOOKUP || in->nodeid == FUSE_ROOT_ID || !has_handle_capacity()) return;
    if (++other_count > SAMPLING_INTERVAL && other_count % SAMPLING_INTERVAL != 0) return;
    if (!is_opening_for_reading(in->pid)) return;
    other_count = 0;
    ((char *)in)[in->len++] = LOOKUP_WANTS_OPEN;
}

static void handle_request(struct fuse_in_header *in) {
    static _Alignas(8) char body[MAX_MESSAGE_BYTES]; /* only one thread reads requests */
    uint64_t kernel_unique = in->unique;
    if (answer_dry_run(in) || hold_directory_lock(in)) return;
    if (is_unchecked_truncation(in)) {
        reply_to_kernel(kernel_unique, -EACCES, NULL, 0);
        return;
    }
    if (copies_shared_file(in)) {
        reply_to_kernel(kernel_unique, -EOPNOTSUPP, NULL, 0);
        return;
    }
    note_page_read(in);
    int cached_result = serve_from_cache(in, sequence, body);
    if (cached_result != CACHE_MISS) {
        reply_to_kernel(kernel_unique, cached_result < 0 ? cached_result : 0, body,
                        cached_result > 0 ? (size_t)cached_result : 0);
        return;
    }
    in->unique &= ~RESEND_BIT;
    if (in->opcode == FUSE_INTERRUPT) record_interrupt(in);
    if (in->opcode == FUSE_FORGET || in->opcode == FUSE_BATCH_FORGET) forget_files(in);
    if (ports != NULL && is_observable(in)) await_port_barrier(ports);
    mark_mapped_read(in);
    mark_shared_transfer(in);
    mark_opening_lookup(in);
    if (!hold_request(in, kernel_unique)) forward_request(in, kernel_unique, request_tree_pid(in));
}

static void wait_for_capacity(void) {
    pthread_mutex_lock(&state_lock);
    while (pending_bytes > MAX_PENDING_BYTES) pthread_cond_wait(&answered, &state_lock);
    pthread_mutex_unlock(&state_lock);
}

static void (*handle_unmount)(void);

static void *read_requests(void *unused) {
    struct fuse_in_header *in = malloc(MAX_MESSAGE_BYTES);
    if (in == NULL) kill_self();
    for (;;) {
        wait_for_capacity();
        is_reading_device = true;
        ssize_t length = read_kernel_request(in, MAX_MESSAGE_BYTES);
        is_reading_device = false;
        if (length > 0) handle_request(in);
        else if (errno == ENODEV) handle_unmount();
        else if (errno == EPERM) poll(NULL, 0, MOUNT_RETRY_MS); /* not mounted yet */
        else if (errno != EINTR && errno != EAGAIN && errno != ENOENT)
            report_fatal("cannot read from /dev/fuse");
    }
    return unused;
}

/*
 * Whether a process waits for this request, so that the kernel would send FUSE_INTERRUPT on a signal.
 * Excludes read-ahead, writeback and releases.
 */
static bool is_interruptible(const struct fuse_in_header *in) {
    const struct fuse_write_in *write = (const void *)(in + 1);
    if (in->opcode == FUSE_WRITE) return (write->write_flags & FUSE_WRITE_CACHE) == 0;
    return in->opcode != FUSE_READ && in->opcode != FUSE_RELEASE && in->opcode != FUSE_RELEASEDIR;
}

/* Whether a FUSE_FLUSH may succeed without the home's reply. An exiting thread ignores the result. */
static bool can_skip_flush(const struct pending_request *pending) {
    return !needs_flush((const void *)(&pending->in + 1)) || is_thread_exiting(pending->thread);
}

/*
 * Returns one request whose process should stop waiting for the home, or NULL. This applies to an overdue
 * FUSE_FLUSH and to the requests of killed threads. The caller holds `state_lock`.
 */
static struct pending_request *find_releasable(void) {
    for (int i = 0; i < BUCKETS; i++)
        for (struct pending_request *at = buckets[i]; at != NULL; at = at->next) {
            long long waited_us = connection == NULL ? INT64_MAX : now_us() - at->since_us;
            if (at->kernel_unique == 0 || waited_us < KILLED_TIMEOUT_US) continue;
            bool stuck = at->interrupted || (!is_reading_device && is_interruptible(&at->in));
            bool is_flush = at->in.opcode == FUSE_FLUSH && waited_us > FLUSH_TIMEOUT_US && can_skip_flush(at);
            if (is_flush || (stuck && is_thread_killed(at->thread))) return at;
        }
    return NULL;
}

/* Answers one request from find_releasable() locally. Returns false if there is no such request. */
static bool release_one(void) {
    pthread_mutex_lock(&state_lock);
    struct pending_request *pending = find_releasable();
    uint64_t unique = pending != NULL ? pending->in.unique : 0;
    uint64_t kernel_unique = pending != NULL ? pending->kernel_unique : 0;
    bool is_flush = pending != NULL && pending->in.opcode == FUSE_FLUSH;
    if (is_flush)
        pending->kernel_unique = 0; /* close(2) returns now; the request stays pending for the home */
    pthread_mutex_unlock(&state_lock);
    if (kernel_unique == 0) return false;
    struct pending_request *released =
        is_flush ? NULL : remove_pending(unique); /* NULL: the home has just replied */
    if (is_flush || released != NULL) reply_to_kernel(kernel_unique, is_flush ? 0 : -EINTR, NULL, 0);
    free(released);
    return true;
}

static void *run_release_thread(void *unused) {
    for (;;) {
        struct timespec until;
        clock_gettime(CLOCK_REALTIME, &until);
        until.tv_sec += STALL_CHECK_INTERVAL_S;
        pthread_mutex_lock(&state_lock);
        if (interrupted_count == 0 && connection != NULL)
            pthread_cond_timedwait(&interrupted, &state_lock, &until);
        pthread_mutex_unlock(&state_lock);
        if (!release_one()) poll(NULL, 0, POLL_INTERVAL_MS);
    }
    return unused;
}

/*
 * A handle to release, as an entry of the queue of invalidations. The thread that receives replies must not
 * send, because the home may need to send replies before it reads more requests.
 */
enum { QUEUED_RELEASE = 102 };
struct queued_release {
    struct fuse_out_header head;
    uint64_t node, handle;
};

static void enqueue(const struct fuse_out_header *head, long long repeat_at_us);

static void strip_opened_entry(const struct pending_request *pending, struct fuse_out_header *response) {
    struct queued_release release = {.head = {.len = sizeof release, .error = QUEUED_RELEASE}};
    release.handle = cache_opened_entry(&pending->in, pending->kernel_unique, pending->sequence, response);
    if (release.handle == 0) return;
    release.node = ((const struct fuse_entry_out *)(const void *)(response + 1))->nodeid;
    enqueue(&release.head, 0);
}

static void finish_request(struct fuse_out_header *response) {
    struct pending_request *pending = remove_pending(response->unique);
    if (pending == NULL) return; /* already answered */
    if (hold_after_reply(&pending->in, pending->kernel_unique, pending->thread, response))
        return free(pending);
    inspect_mapping_reply(&pending->in, pending->thread, response);
    strip_opened_entry(pending, response);
    cache_reply(&pending->in, pending->sequence, sequence, response);
    if (pending->kernel_unique != 0 &&
        !reply_after_mounting(&pending->in, pending->kernel_unique, response) &&
        !reply_after_invalidating(&pending->in, pending->kernel_unique, response))
        reply_to_kernel(pending->kernel_unique, response->error, response + 1,
                        response->len - sizeof *response);
    free(pending);
}

/* An invalidation, or a message that must follow the earlier invalidations: a marker or a lock's reply. */
struct invalidation {
    struct invalidation *next;
    long long repeat_at_us;      /* when to write the invalidation again; 0: no repetition is due */
    struct fuse_out_header head; /* the notification's body follows */
};
struct invalidation_queue {
    struct invalidation *first, **last;
};
static struct invalidation_queue fresh = {NULL, &fresh.first}, repeated = {NULL, &repeated.first};
static int repeated_count;
static _Atomic int unwritten_count; /* the entries of `fresh`, and the entry that is being written */
static pthread_mutex_t invalidation_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t invalidation_queued = PTHREAD_COND_INITIALIZER;

static void append_locked(struct invalidation_queue *queue, struct invalidation *invalidation) {
    invalidation->next = NULL;
    *queue->last = invalidation;
    queue->last = &invalidation->next;
}

static struct invalidation *remove_first_locked(struct invalidation_queue *queue) {
    struct invalidation *invalidation = queue->first;
    queue->first = invalidation->next;
    if (queue->first == NULL) queue->last = &queue->first;
    return invalidation;
}

/* The kernel also accepts notifications that store or retrieve pages, which the home must not send. */
static bool is_invalidation(const struct fuse_out_header *head) {
    size_t size = head->len - sizeof *head;
    if (head->error == FUSE_NOTIFY_INVAL_INODE) return size == sizeof(struct fuse_notify_inval_inode_out);
    return head->error == FUSE_NOTIFY_INVAL_ENTRY && size > sizeof(struct entry_invalidation) &&
           size <= sizeof(struct entry_invalidation) + NAME_MAX + 1;
}

static void enqueue(const struct fuse_out_header *head, long long repeat_at_us) {
    struct invalidation *invalidation = malloc(sizeof *invalidation - sizeof *head + head->len);
    if (invalidation == NULL) kill_self();
    memcpy(&invalidation->head, head, head->len);
    invalidation->repeat_at_us = repeat_at_us;
    pthread_mutex_lock(&invalidation_lock);
    unwritten_count++;
    append_locked(&fresh, invalidation);
    pthread_cond_signal(&invalidation_queued);
    pthread_mutex_unlock(&invalidation_lock);
}

void queue_invalidation(const struct fuse_out_header *head) {
    if (head->error == NOTIFY_MARKER && head->len == sizeof *head + sizeof(uint64_t)) enqueue(head, 0);
    if (head->error == NOTIFY_CHANGE && head->len <= sizeof *head + sizeof(struct change)) enqueue(head, 0);
    if (!is_invalidation(head)) return;
    if (head->error == FUSE_NOTIFY_INVAL_INODE)
        invalidate_cached_node(((const struct fuse_notify_inval_inode_out *)(const void *)(head + 1))->ino,
                               sequence);
    enqueue(head, head->error == FUSE_NOTIFY_INVAL_ENTRY ? now_us() + REPEAT_DELAY_US : 0);
}

/*
 * Only the reply to a lock request can wait for invalidations. A process that waits for another reply may
 * hold a kernel lock that the invalidation needs.
 */
static bool must_follow_invalidations(const struct fuse_out_header *response) {
    if (unwritten_count == 0 || response->len > sizeof *response + sizeof(struct fuse_lk_out)) return false;
    pthread_mutex_lock(&state_lock);
    const struct pending_request *pending = *find_locked(response->unique);
    bool is_lock = pending != NULL && is_lock_request(pending->in.opcode);
    pthread_mutex_unlock(&state_lock);
    return is_lock;
}

void deliver_reply(struct fuse_out_header *response) {
    if (must_follow_invalidations(response)) enqueue(response, 0);
    else finish_request(response);
}

static struct invalidation *await_invalidation(bool *is_fresh) {
    struct invalidation *invalidation = NULL;
    pthread_mutex_lock(&invalidation_lock);
    while (invalidation == NULL) {
        *is_fresh = fresh.first != NULL;
        if (*is_fresh) {
            invalidation = remove_first_locked(&fresh);
        } else if (repeated.first == NULL) {
            pthread_cond_wait(&invalidation_queued, &invalidation_lock);
        } else if (repeated.first->repeat_at_us <= now_us()) {
            invalidation = remove_first_locked(&repeated);
            invalidation->repeat_at_us = 0;
            repeated_count--;
        } else {
            struct timespec until;
            clock_gettime(CLOCK_REALTIME, &until);
            until.tv_sec++;
            pthread_cond_timedwait(&invalidation_queued, &invalidation_lock, &until);
        }
    }
    pthread_mutex_unlock(&invalidation_lock);
    return invalidation;
}

/*
 * Schedules a second write of an entry invalidation; returns false if none is scheduled. A process that is
 * revalidating a cached name may not have consumed its reply yet, and would cache the stale reply after the
 * first invalidation. The lookup of a new name has no such race, because the lookup blocks the invalidation.
 */
static bool repeat_later(struct invalidation *invalidation) {
    if (invalidation->repeat_at_us == 0 || repeated_count == MAX_REPEATED) return false;
    /* The name may belong to a new file by then, whose dentry must not be dropped. */
    ((struct entry_invalidation *)(void *)(&invalidation->head + 1))->flags = FUSE_EXPIRE_ONLY;
    pthread_mutex_lock(&invalidation_lock);
    append_locked(&repeated, invalidation);
    repeated_count++;
    pthread_mutex_unlock(&invalidation_lock);
    return true;
}

static void confirm_marker(const struct fuse_out_header *marker) {
    pthread_mutex_lock(&send_lock);
    memcpy(&confirmation.nodeid, marker + 1, sizeof confirmation.nodeid);
    send_locked(&confirmation);
    pthread_mutex_unlock(&send_lock);
}

static void write_next_invalidation(void) {
    bool is_fresh;
    struct invalidation *invalidation = await_invalidation(&is_fresh);
    struct fuse_out_header *head = &invalidation->head;
    if (head->unique != 0) {
        finish_request(head);
    } else if (head->error == NOTIFY_MARKER) {
        confirm_marker(head);
    } else if (head->error == NOTIFY_CHANGE) {
        queue_change(head);
    } else if (head->error == QUEUED_RELEASE) {
        const struct queued_release *release = (const void *)head;
        release_handle(release->node, release->handle);
    } else {
        notify_kernel(head);
    }
    unwritten_count -= is_fresh;
    if (!repeat_later(invalidation)) free(invalidation);
}

static void *write_invalidations(void *unused) {
    for (;;) write_next_invalidation();
    return unused;
}

void start_fuse_threads(bool is_restart, void (*on_unmount)(void)) {
    static void *(*const THREADS[])(void *) = {read_requests, write_invalidations, run_release_thread,
                                               replay_changes, write_append_replies};
    const struct fuse_out_header resend = {.len = sizeof resend, .error = NOTIFY_RESEND};
    pthread_t thread;
    handle_unmount = on_unmount;
    if (is_restart && !notify_kernel(&resend))
        report_fatal("the sandbox's FUSE server was killed, and resending its requests requires Linux 6.9");
    start_held_calls(forward_request);
    for (size_t i = 0; i < sizeof THREADS / sizeof *THREADS; i++)
        if (pthread_create(&thread, NULL, THREADS[i], NULL) != 0) die(EXIT_REFUSED, "cannot create a thread");
}

struct request_key {
    uint64_t sequence, unique;
};

static int by_sequence(const void *left, const void *right) {
    uint64_t first = ((const struct request_key *)left)->sequence,
             second = ((const struct request_key *)right)->sequence;
    return first < second ? -1 : first > second;
}

/*
 * Returns the pending requests in the order in which they were sent, terminated by an entry whose `unique` is
 * 0. The caller frees the array.
 */
static struct request_key *list_pending(void) {
    size_t count = 0;
    pthread_mutex_lock(&state_lock);
    for (int i = 0; i < BUCKETS; i++)
        for (const struct pending_request *at = buckets[i]; at != NULL; at = at->next) count++;
    struct request_key *keys = calloc(count + 1, sizeof *keys), *next = keys;
    if (keys == NULL) kill_self();
    for (int i = 0; i < BUCKETS; i++)
        for (const struct pending_request *at = buckets[i]; at != NULL; at = at->next)
            *next++ = (struct request_key){at->sequence, at->in.unique};
    pthread_mutex_unlock(&state_lock);
    qsort(keys, count, sizeof *keys, by_sequence);
    return keys;
}

/* The kernel sends FUSE_INTERRUPT once, and that copy may have been lost. The caller holds `send_lock`. */
static void resend_interrupt_locked(uint64_t unique) {
    const struct {
        struct fuse_in_header in;
        struct fuse_interrupt_in interrupt;
    } message = {.in = {.len = sizeof message, .opcode = FUSE_INTERRUPT}, .interrupt = {.unique = unique}};
    send_locked(&message.in);
}

/* The caller holds `send_lock`, so that no other request is added or sent meanwhile. */
static void resend_pending_locked(void) {
    static _Alignas(8) char copy[MAX_MESSAGE_BYTES]; /* a reply may free the original during the send */
    struct fuse_in_header *in = (void *)copy;
    struct request_key *keys = list_pending();
    for (const struct request_key *at = keys; at->unique != 0; at++) {
        pthread_mutex_lock(&state_lock);
        const struct pending_request *pending = *find_locked(at->unique);
        if (pending != NULL) memcpy(in, &pending->in, pending->in.len);
        bool is_interrupted = pending != NULL && pending->interrupted;
        pthread_mutex_unlock(&state_lock);
        in->unique |= RESEND_BIT;
        if (pending != NULL) send_locked(in);
        if (is_interrupted) resend_interrupt_locked(at->unique);
    }
    free(keys);
}

void set_request_link(struct tls_link *next) {
    pthread_mutex_lock(&send_lock);
    connection = next;
    pthread_mutex_lock(&state_lock);
    pthread_cond_signal(&interrupted); /* killed processes need not wait for the next connection */
    pthread_mutex_unlock(&state_lock);
    /* The first marker of a connection can arrive before this call. */
    if (confirmation.nodeid != 0) send_locked(&confirmation);
    if (next != NULL) resend_pending_locked();
    pthread_mutex_unlock(&send_lock);
}
