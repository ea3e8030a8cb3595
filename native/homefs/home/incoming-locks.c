/*
 * Transfer of file locks during a migration, in the homefs file server on the home node. A lock stays held as
 * long as any copy of its descriptor is open, so locks move between file servers as descriptors over a Unix
 * socket. This module tracks the processes that are being restored on the remote node, and stores their lock
 * descriptors until the restored processes take the locks again.
 */
#include "homefs/home/incoming-locks.h"

#include "homefs/home/locks.h"
#include "lib/errors.h"
#include "lib/root-socket.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum { MAX_INCOMING = 4096, MAX_COPIES = 1024 };

struct stored_copy {
    struct lock_copy lock;
    int fd;
    bool used;
};

static int listener = -1;
static uint32_t incoming_pids[MAX_INCOMING]; /* 0: free slot */
static struct stored_copy copies[MAX_COPIES];
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

bool open_lock_listener(const char *address) {
    listener = listen_abstract(address);
    return listener >= 0;
}

int lock_listener_descriptor(void) {
    return listener;
}

static bool store_lock_copy(const struct lock_copy *lock, int fd) {
    bool is_process_lock = lock->kind == LOCK_KIND_PROCESS, stored = false;
    if (is_process_lock && adopt_process_locks(lock, fd)) return true;
    if (is_process_lock && !is_being_restored(lock->pid)) {
        close(fd); /* the process has released the lock in the meantime */
        return true;
    }
    pthread_mutex_lock(&state_lock);
    for (int i = 0; i < MAX_COPIES && !stored; i++) {
        stored = !copies[i].used;
        if (stored) copies[i] = (struct stored_copy){.lock = *lock, .fd = fd, .used = true};
    }
    pthread_mutex_unlock(&state_lock);
    if (!stored) close(fd);
    return stored;
}

static bool is_copy_for_file(const struct stored_copy *copy, const struct stat *file) {
    struct stat other;
    if (copy->lock.kind == LOCK_KIND_PROCESS)
        return copy->lock.dev == file->st_dev && copy->lock.ino == file->st_ino;
    return fstat(copy->fd, &other) == 0 && other.st_dev == file->st_dev && other.st_ino == file->st_ino;
}

int claim_lock_copy(uint32_t pid, enum lock_kind kind, const struct stat *file) {
    int found = -1;
    pthread_mutex_lock(&state_lock);
    for (int i = 0; i < MAX_COPIES && found < 0; i++) {
        struct stored_copy *at = &copies[i];
        bool kind_matches =
            at->lock.kind == kind || (kind == LOCK_KIND_RANGE && at->lock.kind == LOCK_KIND_PROCESS);
        if (!at->used || at->lock.pid != pid || !kind_matches || !is_copy_for_file(at, file)) continue;
        at->used = false;
        found = at->fd;
    }
    pthread_mutex_unlock(&state_lock);
    return found;
}

/*
 * Ends the restore of `pid`. Any unclaimed copy is a duplicate or belongs to a released lock, and is closed.
 */
static void remove_incoming_locked(uint32_t pid) {
    for (int i = 0; i < MAX_INCOMING; i++)
        if (incoming_pids[i] == pid) incoming_pids[i] = 0;
    for (int i = 0; i < MAX_COPIES; i++) {
        if (!copies[i].used || copies[i].lock.pid != pid) continue;
        copies[i].used = false;
        close(copies[i].fd);
    }
}

static void add_incoming_locked(uint32_t pid) {
    for (int i = 0; i < MAX_INCOMING; i++) {
        if (incoming_pids[i] != 0) continue;
        incoming_pids[i] = pid;
        return;
    }
}

void handle_migration_frame(const struct frame *frame) {
    struct reader reader = make_reader(frame->payload, frame->size);
    enum {
        OUTCOME_NOT_ARRIVED,
        OUTCOME_ARRIVED,
        OUTCOME_RETURNED_HOME
    } outcome = frame->type == FRAME_MIGRATION_END ? read_u8(&reader) : OUTCOME_ARRIVED;
    while (bytes_left(&reader) >= sizeof(uint32_t)) {
        uint32_t pid = read_u32(&reader);
        pthread_mutex_lock(&state_lock);
        if (frame->type == FRAME_MIGRATION_BEGIN) add_incoming_locked(pid);
        else remove_incoming_locked(pid);
        pthread_mutex_unlock(&state_lock);
        if (outcome != OUTCOME_ARRIVED) drop_process_locks(pid, outcome == OUTCOME_RETURNED_HOME);
    }
}

bool is_being_restored(uint32_t pid) {
    bool found = false;
    pthread_mutex_lock(&state_lock);
    for (int i = 0; i < MAX_INCOMING; i++) found = found || (pid != 0 && incoming_pids[i] == pid);
    pthread_mutex_unlock(&state_lock);
    return found;
}

/*
 * Serves one client until the client disconnects. A message with a descriptor delivers a lock, and a message
 * without a descriptor requests a copy. A client other than root (krg-locks) may only deliver its own
 * process-associated locks.
 */
static void exchange_lock_copies(int peer, bool is_root) {
    struct lock_copy lock;
    int fd;
    while (receive_lock_copy(peer, &lock, &fd) == 0) {
        bool has_fd = fd >= 0;
        if (!is_root && (!has_fd || lock.kind != LOCK_KIND_PROCESS)) {
            if (has_fd) close(fd);
            return;
        }
        if (has_fd && !store_lock_copy(&lock, fd)) return;
        if (!has_fd) fd = copy_lock(lock.id, &lock);
        int sent = send_lock_copy(peer, &lock, has_fd ? -1 : fd);
        if (!has_fd && fd >= 0) close(fd);
        if (sent != 0) return;
    }
}

static void *serve_lock_clients(void *unused) {
    for (;;) {
        poll(&(struct pollfd){.fd = listener, .events = POLLIN}, 1, -1);
        struct ucred credentials;
        socklen_t size = sizeof credentials;
        int peer = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (peer < 0) continue;
        bool has_credentials = getsockopt(peer, SOL_SOCKET, SO_PEERCRED, &credentials, &size) == 0;
        if (has_credentials && (credentials.uid == 0 || credentials.uid == getuid()))
            exchange_lock_copies(peer, credentials.uid == 0);
        close(peer);
    }
    return unused;
}

void start_lock_listener(void) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, serve_lock_clients, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
}
