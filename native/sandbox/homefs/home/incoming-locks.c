/*
 * Transfer of file locks during a migration, in the homefs file server on the home node. A lock stays held as
 * long as any copy of its descriptor is open, so locks move between file servers as descriptors over a Unix
 * socket (lock-listener.c). This module tracks the processes that are being restored on the remote node, and
 * stores their lock descriptors until the restored processes take the locks again.
 */
#include "sandbox/homefs/home/incoming-locks.h"

#include <pthread.h>
#include <unistd.h>

enum { MAX_INCOMING = 4096, MAX_COPIES = 1024, MAX_MAPPINGS = 1024 };

struct stored_copy {
    struct lock_copy lock;
    int fd;
    bool used;
};

static uint32_t incoming_pids[MAX_INCOMING]; /* 0: free slot */
static struct stored_copy copies[MAX_COPIES];
static struct {
    uint32_t pid; /* 0: free slot */
    uint64_t inode;
} mappings[MAX_MAPPINGS];
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

bool store_lock_copy(const struct lock_copy *lock, int fd) {
    bool stored = false;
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
    for (int i = 0; i < MAX_MAPPINGS; i++)
        if (mappings[i].pid == pid) mappings[i].pid = 0;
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

void add_incoming_process(uint32_t pid) {
    pthread_mutex_lock(&state_lock);
    add_incoming_locked(pid);
    pthread_mutex_unlock(&state_lock);
}

void add_incoming_mapping(uint32_t pid, uint64_t inode) {
    int i = 0;
    pthread_mutex_lock(&state_lock);
    while (i < MAX_MAPPINGS && mappings[i].pid != 0) i++;
    if (i < MAX_MAPPINGS) {
        mappings[i].pid = pid;
        mappings[i].inode = inode;
    }
    pthread_mutex_unlock(&state_lock);
}

bool is_incoming_mapping(uint32_t pid, uint64_t inode) {
    bool found = false;
    pthread_mutex_lock(&state_lock);
    for (int i = 0; i < MAX_MAPPINGS; i++)
        found = found || (mappings[i].pid == pid && mappings[i].inode == inode);
    pthread_mutex_unlock(&state_lock);
    return found;
}

void remove_incoming_process(uint32_t pid) {
    pthread_mutex_lock(&state_lock);
    remove_incoming_locked(pid);
    pthread_mutex_unlock(&state_lock);
}

bool is_being_restored(uint32_t pid) {
    bool found = false;
    pthread_mutex_lock(&state_lock);
    for (int i = 0; i < MAX_INCOMING; i++) found = found || (pid != 0 && incoming_pids[i] == pid);
    pthread_mutex_unlock(&state_lock);
    return found;
}
