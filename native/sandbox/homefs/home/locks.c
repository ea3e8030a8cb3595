/*
 * FUSE handlers for POSIX and flock(2) locks, in the homefs file server on the home node. Each remote lock
 * owner has its own open file description here (lock-owners.h). The home's kernel therefore arbitrates among
 * remote processes, and between remote and local processes. Lock calls never block; a background thread
 * retries the requests that must wait.
 */
#include "sandbox/homefs/home/locks.h"

#include "base/files/text-files.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/homefs/home/cache-invalidation.h"
#include "sandbox/homefs/home/deadlock-probes.h"
#include "sandbox/homefs/home/handles.h"
#include "sandbox/homefs/home/incoming-locks.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/lock-conflicts.h"
#include "sandbox/homefs/home/lock-owners.h"
#include "sandbox/homefs/home/mapped-files.h"
#include "sandbox/homefs/home/proc-path.h"
#include "sandbox/homefs/home/savepoints.h"
#include "sandbox/homefs/home/shadow-locks.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <time.h>
#include <unistd.h>

enum { MAX_WAITERS = 1024, MAX_EARLY_INTERRUPTS = 64 };
/*
 * Waiting requests are polled with exponential backoff, because there is no notification when a local process
 * releases a lock.
 */
static const long MIN_RETRY_NS = 1000000, MAX_RETRY_NS = 20000000;
static const long long HANDOVER_TIMEOUT_US = 5000000;
/* A process outside the sandbox can close a cycle of waiting processes without any notification. */
static const long long DEADLOCK_CHECK_INTERVAL_US = 1000000;

struct lock_waiter {
    struct request request; /* its reply buffer is not valid */
    struct fuse_lk_in lock;
    bool used, interrupted, is_deadlocked;
    long long since_us;
    long long check_at_us; /* when to look for a deadlock again */
};

static struct lock_waiter waiters[MAX_WAITERS];
/* IDs of requests whose FUSE_INTERRUPT was handled before the request itself. */
static uint64_t early_interrupts[MAX_EARLY_INTERRUPTS];
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;

/*
 * Returns the access mode with which the remote process opened the file. The lock's descriptor needs the same
 * mode, because the process may get that descriptor when it migrates home.
 */
static int access_mode_of(const struct fuse_lk_in *in) {
    if ((in->fh & SHARED_OPEN_BIT) != 0) return O_RDONLY;
    int file = pin_handle(in->fh);
    if (file < 0) return O_RDWR;
    int flags = fcntl(file, F_GETFL);
    unpin_handle(in->fh);
    return flags & O_ACCMODE;
}

static int open_to_lock(uint64_t node, const struct fuse_lk_in *in) {
    /* A process may lock ranges through any of its descriptors for the file, so try O_RDWR first. */
    bool is_flock = (in->lk_flags & FUSE_LK_FLOCK) != 0;
    const int access_modes[] = {is_flock ? access_mode_of(in) : O_RDWR, O_RDONLY, O_WRONLY};
    int file = -1, fd = pin_node(node);
    if (fd < 0) return fd;
    uint32_t type = type_of_node(node);
    for (int i = 0; i < 3 && file < 0 && (type == S_IFREG || type == S_IFDIR); i++)
        file = reopen(fd, access_modes[i]);
    unpin_node(node);
    return file < 0 ? -EBADF : file;
}

/* Returns the descriptor of a lock that the process brought along in a migration, or -1. */
static int claim_migrated_lock(uint64_t node, const struct fuse_lk_in *in) {
    struct stat file;
    int fd = pin_node(node);
    if (fd < 0) return -1;
    bool has_stat = fstat(fd, &file) == 0;
    unpin_node(node);
    enum lock_kind kind = (in->lk_flags & FUSE_LK_FLOCK) != 0 ? LOCK_KIND_FLOCK : LOCK_KIND_RANGE;
    return has_stat ? claim_lock_copy(in->lk.pid, kind, &file) : -1;
}

static struct owner *create_owner_locked(uint64_t node, const struct fuse_lk_in *in) {
    struct stat found;
    int fd = claim_migrated_lock(node, in);
    bool is_delegated = fd >= 0 && fstat(fd, &found) == 0 && S_ISSOCK(found.st_mode);
    bool is_shared = fd >= 0;
    if (fd < 0) fd = open_to_lock(node, in);
    if (fd < 0) return NULL;
    struct owner owner = {.owner = in->owner,
                          .node = node,
                          .handle = in->fh,
                          .is_delegated = is_delegated,
                          .is_shared = is_shared};
    return add_owner(&owner, fd);
}

/* Whether a kernel could have sent the range. The arithmetic on any other range could overflow. */
static bool is_valid_range(const struct fuse_file_lock *lock) {
    return lock->start <= lock->end && lock->end <= INT64_MAX;
}

static struct flock range_of(const struct fuse_file_lock *lock) {
    bool to_end = lock->end >= INT64_MAX;
    return (struct flock){.l_type = (short)lock->type,
                          .l_whence = SEEK_SET,
                          .l_start = (off_t)lock->start,
                          .l_len = to_end ? 0 : (off_t)(lock->end - lock->start + 1)};
}

static int flock_operation(uint32_t type) {
    return (type == F_UNLCK ? LOCK_UN : type == F_WRLCK ? LOCK_EX : LOCK_SH) | LOCK_NB;
}

/* Shifts `range` into the shadow range if the file has a cover. Returns false if the range does not fit. */
static bool shift_if_covered(uint64_t node, struct flock *range) {
    if (find_cover(node) == NULL) return true;
    if (range->l_start >= SHADOW_OFFSET) return false;
    if (range->l_len >= SHADOW_OFFSET - range->l_start) range->l_len = 0;
    range->l_start += SHADOW_OFFSET;
    return true;
}

/*
 * Whether the conflicting write lock belongs to the frozen original, at home, of the process that is being
 * restored.
 */
static bool is_held_by_frozen_copy(const struct owner *owner, struct flock range, uint32_t pid) {
    return is_being_restored(pid) && !owner->is_delegated && fcntl(owner->fd, F_OFD_GETLK, &range) == 0 &&
           range.l_type == F_WRLCK && range.l_pid == (pid_t)pid;
}

/*
 * Whether the local `process` is, or was, the process with the cluster-wide `pid`. A process that migrated
 * home earlier has that PID only in its innermost PID namespace. The path is relative to /proc, which is the
 * working directory.
 */
static bool is_same_process(pid_t process, uint32_t pid) {
    char path[32], text[2048];
    snprintf(path, sizeof path, "%d/status", process);
    const char *numbers = read_text(path, text, sizeof text) > 0 ? strstr(text, "\nNSpid:") : NULL;
    char *end = numbers == NULL ? NULL : strchr(numbers + 1, '\n');
    if (end == NULL) return process == (pid_t)pid;
    *end = '\0';
    return strtoul(strrchr(numbers, '\t') + 1, NULL, 10) == pid;
}

/*
 * Whether a conflict is temporary. The original of a migrated process keeps its read lock until the original
 * is replaced by the deputy, the relay that stays at home. The lock may also have been released just now.
 */
static bool will_release_soon(struct owner *owner, struct flock range, uint32_t pid) {
    if (owner->is_delegated || fcntl(owner->fd, F_OFD_GETLK, &range) != 0 ||
        (range.l_type != F_UNLCK && !is_same_process(range.l_pid, pid)))
        return false;
    if (owner->wait_started_us == 0) owner->wait_started_us = now_us();
    return now_us() - owner->wait_started_us < HANDOVER_TIMEOUT_US;
}

/*
 * Tries a lock request without blocking. Returns 0 or -errno. -EAGAIN means that another owner holds the
 * lock, and RETRY_LATER means that the conflict should end shortly.
 */
static int try_locked(const struct request *request, const struct fuse_lk_in *in) {
    struct owner *owner = find_owner(request->in.nodeid, in->owner);
    struct flock range = range_of(&in->lk);
    bool is_flock = (in->lk_flags & FUSE_LK_FLOCK) != 0, is_unlock = in->lk.type == F_UNLCK;
    if (owner == NULL && is_unlock) return 0;
    if (owner != NULL && owner->awaits_handover && !is_being_restored(in->lk.pid)) return RETRY_LATER;
    int result = is_flock || is_unlock ? 0
                                       : prepare_range_lock(request->in.nodeid, in->lk.pid,
                                                            owner != NULL && owner->has_used_ranges);
    if (result != 0) return result;
    if (owner == NULL) owner = create_owner_locked(request->in.nodeid, in);
    if (owner == NULL) drop_unused_cover(request->in.nodeid);
    if (owner == NULL) return -ENOLCK;
    owner->has_used_flock |= is_flock;
    owner->has_used_ranges |= !is_flock;
    if (!is_flock && !shift_if_covered(request->in.nodeid, &range)) return -ENOLCK;
    owner->is_migrating = false; /* the process has not migrated away after all */
    if (!is_flock) result = set_owner_lock(owner, range);
    else if (flock(owner->fd, flock_operation(in->lk.type)) != 0) result = -errno;
    if (result == -EAGAIN && !is_flock && is_held_by_frozen_copy(owner, range, in->lk.pid)) {
        owner->awaits_handover = true;
        result = 0;
    }
    if (result == -EAGAIN && !is_flock && will_release_soon(owner, range, in->lk.pid)) return RETRY_LATER;
    owner->wait_started_us = 0;
    if (result != 0) return result == -EACCES ? -EAGAIN : result == -ETIMEDOUT ? RETRY_LATER : result;
    if (is_unlock) {
        pthread_cond_signal(&changed);
    } else {
        owner->pid = in->lk.pid;
        owner->handle = in->fh;
    }
    return 0;
}

static bool was_interrupted(uint64_t unique) {
    for (int i = 0; i < MAX_EARLY_INTERRUPTS; i++)
        if (early_interrupts[i] == unique) return true;
    return false;
}

static struct wanted_lock wanted_lock_of(uint64_t node, const struct fuse_lk_in *in) {
    return (struct wanted_lock){node, in->owner, range_of(&in->lk)};
}

static bool waits_for_range(const struct request *request, const struct fuse_lk_in *in) {
    return request->in.opcode == FUSE_SETLKW && (in->lk_flags & FUSE_LK_FLOCK) == 0;
}

static bool is_waiting_for_range(const struct lock_waiter *waiter) {
    return waiter->used && !waiter->interrupted && !waiter->is_deadlocked &&
           waits_for_range(&waiter->request, &waiter->lock);
}

/*
 * Follows only the requests that are older than the request at the chain's start. Of each cycle, only the
 * latest request thus fails, as in the kernel.
 */
static enum chain_end follow_chain_locked(struct lock_chain *chain, const struct wanted_lock *origin,
                                          bool follows_local) {
    static struct wanted_lock waiting[MAX_WAITERS];
    size_t count = 0;
    for (const struct lock_waiter *at = waiters; at < waiters + MAX_WAITERS; at++)
        if (is_waiting_for_range(at) &&
            (at->since_us < chain->since_us ||
             (at->since_us == chain->since_us && at->request.in.unique < chain->request)))
            waiting[count++] = wanted_lock_of(at->request.in.nodeid, &at->lock);
    return count > 0 || follows_local ? follow_chain(chain, origin, waiting, count, follows_local)
                                      : CHAIN_ENDS;
}

/* Whether a new request would close a cycle within the sandbox. */
static bool would_deadlock_locked(const struct request *request, const struct fuse_lk_in *in) {
    const struct wanted_lock wanted = wanted_lock_of(request->in.nodeid, in);
    struct lock_chain chain = {.since_us = INT64_MAX, .next = wanted};
    return waits_for_range(request, in) && follow_chain_locked(&chain, &wanted, false) == CHAIN_CLOSES;
}

/* Continues a chain that starts at `origin`, or in another sandbox if `origin` is NULL. */
static void chase_deadlock_locked(struct lock_chain *chain, struct lock_waiter *origin) {
    struct wanted_lock wanted = {0};
    if (origin != NULL) wanted = wanted_lock_of(origin->request.in.nodeid, &origin->lock);
    enum chain_end end = follow_chain_locked(chain, origin != NULL ? &wanted : NULL, true);
    if (end == CHAIN_LEAVES) queue_probe(chain);
    if (end == CHAIN_CLOSES && origin != NULL) origin->is_deadlocked = true;
}

static void check_waiter_locked(struct lock_waiter *waiter) {
    struct lock_chain chain = {.request = waiter->request.in.unique,
                               .since_us = waiter->since_us,
                               .next = wanted_lock_of(waiter->request.in.nodeid, &waiter->lock)};
    waiter->check_at_us = now_us() + DEADLOCK_CHECK_INTERVAL_US;
    if (is_waiting_for_range(waiter) && holds_range_lock(waiter->lock.owner))
        chase_deadlock_locked(&chain, waiter);
}

void handle_deadlock_probe(const struct frame *frame) {
    struct lock_chain chain;
    struct lock_waiter *origin = NULL;
    bool has_waiters = false;
    if (!read_probe(frame, &chain)) return;
    pthread_mutex_lock(&state_lock);
    for (struct lock_waiter *at = waiters; at < waiters + MAX_WAITERS; at++) {
        if (!is_waiting_for_range(at)) continue;
        has_waiters = true;
        if (at->request.in.unique == chain.request && at->since_us == chain.since_us) origin = at;
    }
    /* Every server gets the probe, and only a server with a holder of the lock may pass the probe on. */
    if (has_waiters && find_blocker(&chain.next) != NULL) chase_deadlock_locked(&chain, origin);
    pthread_mutex_unlock(&state_lock);
}

static int enqueue_waiter_locked(const struct request *request, const struct fuse_lk_in *in) {
    if (was_interrupted(request->in.unique)) return -EINTR;
    for (struct lock_waiter *at = waiters; at < waiters + MAX_WAITERS; at++) {
        if (at->used) continue;
        *at = (struct lock_waiter){.request = *request,
                                   .lock = *in,
                                   .used = true,
                                   .since_us = now_us(),
                                   .check_at_us = now_us() + DEADLOCK_CHECK_INTERVAL_US};
        pthread_cond_signal(&changed);
        return REPLY_DEFERRED;
    }
    return -ENOLCK;
}

static bool must_wait(const struct request *request, int result) {
    return result == RETRY_LATER || (result == -EAGAIN && request->in.opcode == FUSE_SETLKW);
}

static void drop_handle_locks_locked(uint64_t handle);

/*
 * Releases the locks of a closed file whose FUSE_RELEASE the remote kernel has not sent yet. The owner ID of
 * a flock(2) lock is a hash of the open file's address, so the same ID with another handle proves that the
 * address was reused. A range lock proves nothing, because a process uses one ID for all of its descriptors.
 */
static void drop_previous_open_locked(uint64_t node, const struct fuse_lk_in *in) {
    const struct owner *owner = find_owner(node, in->owner);
    if (owner != NULL && owner->handle != in->fh &&
        (owner->has_used_flock || (in->lk_flags & FUSE_LK_FLOCK) != 0))
        drop_handle_locks_locked(owner->handle);
}

/* Handles FUSE_SETLK and FUSE_SETLKW. */
int do_setlk(struct request *request) {
    const struct fuse_lk_in *in = (const void *)request->argument;
    if (!is_valid_range(&in->lk)) return -EINVAL;
    pthread_mutex_lock(&state_lock);
    drop_previous_open_locked(request->in.nodeid, in);
    int result = try_locked(request, in);
    if (result == -EAGAIN && would_deadlock_locked(request, in)) result = -EDEADLK;
    if (must_wait(request, result)) result = enqueue_waiter_locked(request, in);
    pthread_mutex_unlock(&state_lock);
    return result;
}

int do_interrupt(struct request *request) {
    static unsigned next;
    const struct fuse_interrupt_in *in = (const void *)request->argument;
    bool found = false;
    pthread_mutex_lock(&state_lock);
    for (struct lock_waiter *at = waiters; at < waiters + MAX_WAITERS; at++)
        if (at->used && at->request.in.unique == in->unique) found = at->interrupted = true;
    if (!found) early_interrupts[next++ % MAX_EARLY_INTERRUPTS] = in->unique;
    pthread_cond_signal(&changed);
    pthread_mutex_unlock(&state_lock);
    return 0;
}

void send_lock_reply(struct request *request, int result) {
    flush_changes();
    send_reply(request, result);
}

/* Retries all waiting requests. Returns the number that still wait. */
static int retry_waiters_locked(void) {
    static struct reply_buffer reply_buffer;
    int left = 0;
    for (struct lock_waiter *at = waiters; at < waiters + MAX_WAITERS; at++) {
        if (!at->used) continue;
        int result = at->interrupted ? -EINTR : try_locked(&at->request, &at->lock);
        if (result == -EAGAIN && now_us() >= at->check_at_us && !is_probe_queue_full())
            check_waiter_locked(at);
        if (result == -EAGAIN && at->is_deadlocked) result = -EDEADLK;
        bool waits = must_wait(&at->request, result);
        left += waits;
        if (waits) continue;
        at->used = false;
        at->request.reply = &reply_buffer;
        send_lock_reply(&at->request, result);
    }
    return left;
}

static void *run_retry_thread(void *unused) {
    long delay_ns = MIN_RETRY_NS;
    pthread_mutex_lock(&state_lock);
    for (;;) {
        struct timespec until;
        pthread_mutex_unlock(&state_lock);
        send_probes();
        pthread_mutex_lock(&state_lock);
        if (claim_arrived_files() + retry_waiters_locked() == 0) {
            pthread_cond_wait(&changed, &state_lock);
            delay_ns = MIN_RETRY_NS;
            continue;
        }
        clock_gettime(CLOCK_REALTIME, &until);
        until.tv_nsec += delay_ns;
        until.tv_sec += until.tv_nsec / 1000000000;
        until.tv_nsec %= 1000000000;
        pthread_cond_timedwait(&changed, &state_lock, &until);
        if (delay_ns < MAX_RETRY_NS) delay_ns *= 2;
    }
    return unused;
}

void start_lock_retries(void) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, run_retry_thread, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
}

/*
 * Answers an F_GETLK for the byte at LOCK_ID_PROBE_OFFSET, by which a caller asks for its lock's ID. Reports
 * the ID (the owner's number) as the start of a fake lock, or F_UNLCK if the caller has no locks.
 */
static void report_lock_number(const struct owner *owner, struct flock *range) {
    range->l_type = owner == NULL ? F_UNLCK : F_WRLCK;
    if (owner == NULL) return;
    range->l_start = owner->number;
    range->l_len = 1;
}

/* Performs F_GETLK and stores the result in `range`. Returns 0 or -errno. */
static int find_lock_locked(uint64_t node, const struct fuse_lk_in *in, struct flock *range) {
    const struct owner *owner = find_owner(node, in->owner);
    if (range->l_start == LOCK_ID_PROBE_OFFSET) {
        report_lock_number(owner, range);
        return 0;
    }
    if (!shift_if_covered(node, range)) return -ENOLCK;
    if (owner != NULL && owner->is_delegated) return delegate_lock_call(owner, F_GETLK, range);
    int file = owner != NULL ? owner->fd : open_to_lock(node, in);
    int result = file < 0 ? -ENOLCK : fcntl(file, F_OFD_GETLK, range) != 0 ? -errno : 0;
    if (owner == NULL && file >= 0) close(file);
    if (range->l_start >= SHADOW_OFFSET) range->l_start -= SHADOW_OFFSET;
    return result;
}

/* Replaces the PID in the result of F_GETLK with that of the holder, if the holder is in the sandbox. */
static void name_holder_locked(uint64_t node, const struct fuse_lk_in *in, struct flock *found) {
    if (found->l_type == F_UNLCK || in->lk.start == LOCK_ID_PROBE_OFFSET) return;
    struct wanted_lock wanted = {node, in->owner, *found};
    wanted.range.l_type = found->l_type == F_WRLCK ? F_RDLCK : F_WRLCK;
    const struct owner *holder = find_blocker(&wanted);
    if (holder != NULL) found->l_pid = (pid_t)holder->pid;
}

int do_getlk(struct request *request) {
    const struct fuse_lk_in *in = (const void *)request->argument;
    struct fuse_lk_out *out = (void *)request->reply->body;
    if (!is_valid_range(&in->lk)) return -EINVAL;
    struct flock range = range_of(&in->lk);
    pthread_mutex_lock(&state_lock);
    int result = find_lock_locked(request->in.nodeid, in, &range);
    if (result == 0) name_holder_locked(request->in.nodeid, in, &range);
    pthread_mutex_unlock(&state_lock);
    uint64_t end = range.l_len == 0 ? INT64_MAX : (uint64_t)range.l_start + (uint64_t)range.l_len - 1;
    *out = (struct fuse_lk_out){.lk = {.start = (uint64_t)range.l_start,
                                       .end = end,
                                       .type = (uint32_t)range.l_type,
                                       .pid = range.l_pid > 0 ? (uint32_t)range.l_pid : 0}};
    return result < 0 ? result : (int)sizeof *out;
}

static void release_owner(struct owner *owner) {
    static const struct flock UNLOCK_ALL = {.l_type = F_UNLCK, .l_whence = SEEK_SET};
    uint64_t node = owner->node;
    /*
     * Unlock synchronously, so that a process that waits for the owner's exit finds the locks free. If the
     * owner has migrated elsewhere, the locks are no longer this server's to release.
     */
    if (owner->is_delegated && !owner->is_migrating) set_owner_lock(owner, UNLOCK_ALL);
    drop_owner(owner);
    drop_unused_cover(node);
    pthread_cond_signal(&changed);
}

/* Cancels an owner's waiting requests, because a killed process no longer waits. */
static void stop_waiting_locked(uint64_t node, uint64_t owner) {
    for (struct lock_waiter *at = waiters; at < waiters + MAX_WAITERS; at++)
        if (at->used && at->request.in.nodeid == node && at->lock.owner == owner) at->interrupted = true;
}

static void drop_handle_locks_locked(uint64_t handle) {
    for (struct lock_waiter *at = waiters; at < waiters + MAX_WAITERS; at++)
        if (at->used && at->lock.fh == handle) at->interrupted = true;
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;) {
        if (at->kind != OWNER_PROCESS || at->handle != handle) continue;
        /* A failed restore closes its files, and the source keeps the locks. */
        at->is_migrating |= is_being_restored(at->pid);
        release_owner(at);
    }
}

void drop_handle_locks(uint64_t handle) {
    pthread_mutex_lock(&state_lock);
    drop_handle_locks_locked(handle);
    pthread_mutex_unlock(&state_lock);
}

void drop_all_locks(void) {
    pthread_mutex_lock(&state_lock);
    for (struct lock_waiter *at = waiters; at < waiters + MAX_WAITERS; at++) at->interrupted = true;
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;) drop_owner(at);
    pthread_cond_signal(&changed);
    pthread_mutex_unlock(&state_lock);
}

void drop_process_locks(uint32_t pid, bool has_returned_home) {
    pthread_mutex_lock(&state_lock);
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;)
        if (at->kind == OWNER_PROCESS && at->pid == pid) {
            at->is_migrating = !has_returned_home; /* after a failed migration, the source keeps the locks */
            release_owner(at);
        }
    pthread_mutex_unlock(&state_lock);
}

/* Handles FUSE_FLUSH. Closing any descriptor of a file releases the process's POSIX locks on the file. */
int do_flush(struct request *request) {
    const struct fuse_flush_in *in = (const void *)request->argument;
    pthread_mutex_lock(&state_lock);
    stop_waiting_locked(request->in.nodeid, in->lock_owner);
    struct owner *found = find_owner(request->in.nodeid, in->lock_owner);
    if (found != NULL && !is_being_restored(found->pid)) release_owner(found);
    pthread_mutex_unlock(&state_lock);
    return 0;
}

bool adopt_process_locks(const struct lock_copy *lock, int fd) {
    uint64_t dev, ino;
    bool taken = false;
    pthread_mutex_lock(&state_lock);
    for (struct owner *at = NULL; !taken && (at = next_owner(at)) != NULL;) {
        if (!at->awaits_handover || at->pid != lock->pid) continue;
        identify_node(at->node, &dev, &ino);
        if (dev != lock->dev || ino != lock->ino) continue;
        int old = at->fd;
        at->fd = fd;
        at->is_delegated = taken = true;
        at->awaits_handover = false;
        close(old);
        pthread_cond_signal(&changed);
    }
    pthread_mutex_unlock(&state_lock);
    return taken;
}

size_t describe_locks(unsigned char *into, size_t capacity) {
    pthread_mutex_lock(&state_lock);
    size_t length = describe_owners(into, capacity, has_pending_claim);
    pthread_mutex_unlock(&state_lock);
    return length;
}

int copy_lock(uint32_t number, struct lock_copy *lock) {
    struct owner *owner;
    bool goes_home = lock->pid == 0; /* a migration to another remote node sets the PID */
    pthread_mutex_lock(&state_lock);
    int fd = copy_owner_descriptor(number, lock, &owner);
    uint32_t surrendered = fd >= 0 && owner->kind == OWNER_COVER && goes_home ? (uint32_t)owner->node : 0;
    if (surrendered != 0) surrender_mapped_file(surrendered);
    pthread_mutex_unlock(&state_lock);
    /* If the migration fails, the next access must fault, and so claim the file again. */
    if (surrendered != 0) invalidate_pages(surrendered);
    return fd;
}

void wake_lock_retries(void) {
    pthread_mutex_lock(&state_lock);
    pthread_cond_signal(&changed);
    pthread_mutex_unlock(&state_lock);
}

void note_mappable_open(uint64_t node, uint32_t tree_pid) {
    pthread_mutex_lock(&state_lock);
    add_mappable_file(node, tree_pid);
    pthread_mutex_unlock(&state_lock);
}

void note_mappable_close(uint64_t node) {
    pthread_mutex_lock(&state_lock);
    release_mappable_file(node);
    pthread_mutex_unlock(&state_lock);
}

void note_mapped_write(uint64_t node) {
    pthread_mutex_lock(&state_lock);
    bool is_unclaimed = has_unclaimed_mapping(node);
    pthread_mutex_unlock(&state_lock);
    if (is_unclaimed) invalidate_pages((uint32_t)node);
}

int await_mapped_file(uint64_t node) {
    static const struct timespec RETRY_DELAY = {.tv_nsec = 2000000};
    for (;; nanosleep(&RETRY_DELAY, NULL)) {
        pthread_mutex_lock(&state_lock);
        int result = claim_mapped_file(node);
        pthread_mutex_unlock(&state_lock);
        if (result != RETRY_LATER) return result;
        if (is_server_fenced()) return -EIO;
    }
}
