/*
 * Table of open files (FUSE file handles) in the homefs file server on the home node. The remote node's
 * kernel refers to an open file by a slot index and a generation (a counter that detects reuse of the slot),
 * never by a descriptor number. The table is in shared memory, so a new worker process inherits the open
 * files of a killed worker.
 */
#include "sandbox/homefs/home/handles.h"

#include "base/agent/control.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/home/mount-shields.h"
#include "sandbox/homefs/home/savepoints.h"

#include <errno.h>
#include <pthread.h>
#include <sys/resource.h>
#include <unistd.h>

struct handle {
    uint32_t generation; /* odd while the handle is open */
    int fd, users;
    int busy_mount; /* from keep_mount_busy(), or -1 */
    struct hold hold;
    bool closing;
    struct mapper mapper;
    struct shared_file shared;
    uint64_t failed_inode; /* from mark_failed_writeback(), or 0 */
    uint32_t next;         /* next slot in the free list */
};

static struct handle *handles;       /* shared memory */
static uint32_t first_free, highest; /* `highest`: the highest slot ever used */
static int open_count, open_soft_limit;
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;

void init_handles(void) {
    handles = allocate_shared(MAX_HANDLES * sizeof *handles, false);
}

void recover_handles(void) {
    struct rlimit limit = {0};
    getrlimit(RLIMIT_NOFILE, &limit);
    /* At most a quarter of the descriptor limit, because the inode table (inodes.c) may use half. */
    open_soft_limit = limit.rlim_cur / 4 < MAX_HANDLES / 2 ? (int)(limit.rlim_cur / 4) : MAX_HANDLES / 2;
    for (uint32_t i = MAX_HANDLES - 1; i > 0; i--) {
        struct handle *handle = &handles[i];
        handle->users = 0;
        if (handle->generation % 2 == 1 && !handle->closing) {
            open_count++;
            if (i > highest) highest = i;
            continue;
        }
        handle->generation += handle->generation % 2;
        handle->next = first_free;
        first_free = i;
    }
}

uint64_t add_handle(int fd, struct hold hold, struct mapper mapper) {
    uint64_t number = 0;
    int busy_mount = keep_mount_busy(fd);
    pthread_mutex_lock(&state_lock);
    uint32_t index = first_free;
    if (index != 0) {
        struct handle *handle = &handles[index];
        first_free = handle->next;
        handle->fd = fd;
        handle->busy_mount = busy_mount;
        handle->hold = hold;
        handle->closing = false;
        handle->mapper = mapper;
        handle->shared = (struct shared_file){.fd = -1};
        handle->failed_inode = 0;
        if (index > highest) highest = index;
        handle->generation++;
        open_count++;
        number = (uint64_t)handle->generation << 32 | index;
    }
    pthread_mutex_unlock(&state_lock);
    if (number == 0) close(fd);
    if (number == 0 && busy_mount >= 0) close(busy_mount);
    if (number == 0 && hold.fd != 0) close(hold.fd);
    return number;
}

int share_hold(uint32_t node) {
    int copy = -1;
    pthread_mutex_lock(&state_lock);
    for (const struct handle *at = handles; copy < 0 && at <= handles + highest; at++)
        if (at->generation % 2 == 1 && at->hold.fd != 0 && at->hold.node == node) copy = dup(at->hold.fd);
    pthread_mutex_unlock(&state_lock);
    return copy < 0 ? 0 : copy;
}

static void drop_hold_locked(struct handle *handle) {
    int hold = handle->hold.fd;
    handle->hold.fd = 0;
    if (hold != 0) close(hold);
}

void drop_all_holds(void) {
    pthread_mutex_lock(&state_lock);
    for (struct handle *at = handles; at <= handles + highest; at++)
        if (at->generation % 2 == 1) drop_hold_locked(at);
    pthread_mutex_unlock(&state_lock);
}

bool is_near_handle_limit(void) {
    pthread_mutex_lock(&state_lock);
    bool many = open_count > open_soft_limit;
    pthread_mutex_unlock(&state_lock);
    return many;
}

static struct handle *find_locked(uint64_t number) {
    uint32_t index = (uint32_t)number & ~HANDLE_NEEDS_FLUSH;
    if (index == 0 || index >= MAX_HANDLES) return NULL;
    struct handle *handle = &handles[index];
    return handle->generation == number >> 32 && handle->generation % 2 == 1 ? handle : NULL;
}

int pin_handle(uint64_t number) {
    pthread_mutex_lock(&state_lock);
    struct handle *handle = find_locked(number);
    int fd = handle != NULL && !handle->closing ? handle->fd : -EBADF;
    if (fd >= 0) handle->users++;
    pthread_mutex_unlock(&state_lock);
    return fd;
}

struct shared_file *shared_file_of(uint64_t number) {
    return &handles[slot_of_handle(number)].shared;
}

uint32_t mapping_tree_pid(uint64_t number) {
    if (latest_savepoint() == 0) return NO_TREE; /* no undo log needs the answer yet */
    pthread_mutex_lock(&state_lock);
    const struct handle *handle = find_locked(number);
    const struct mapper mapper = handle != NULL ? handle->mapper : (struct mapper){0};
    bool is_ambiguous = false;
    for (const struct handle *at = handles; mapper.node != 0 && at <= handles + highest; at++) {
        if (at->generation % 2 == 0 || at->mapper.node != mapper.node) continue;
        if (at->mapper.tree_pid == mapper.tree_pid) continue;
        is_ambiguous = true;
        mark_unrecoverable(at->mapper.tree_pid, latest_savepoint());
    }
    pthread_mutex_unlock(&state_lock);
    if (is_ambiguous) mark_unrecoverable(mapper.tree_pid, latest_savepoint());
    return is_ambiguous ? NO_TREE : mapper.tree_pid;
}

uint64_t find_mappable_handle(uint64_t node) {
    uint64_t number = 0;
    pthread_mutex_lock(&state_lock);
    for (uint32_t i = 1; node != 0 && number == 0 && i <= highest; i++)
        if (handles[i].mapper.node == node && handles[i].generation % 2 == 1 && !handles[i].closing)
            number = (uint64_t)handles[i].generation << 32 | i;
    pthread_mutex_unlock(&state_lock);
    return number;
}

size_t list_mapping_trees(uint32_t node, uint32_t *trees, size_t capacity) {
    size_t count = 0;
    pthread_mutex_lock(&state_lock);
    for (const struct handle *at = handles; count < capacity && at <= handles + highest; at++) {
        if (at->mapper.node != node || at->generation % 2 == 0) continue;
        size_t i = 0;
        while (i < count && trees[i] != at->mapper.tree_pid) i++;
        if (i == count) trees[count++] = at->mapper.tree_pid;
    }
    pthread_mutex_unlock(&state_lock);
    return count;
}

void mark_failed_writeback(uint64_t node, uint64_t inode) {
    pthread_mutex_lock(&state_lock);
    for (struct handle *at = handles; node != 0 && at <= handles + highest; at++)
        if (at->mapper.node == node) at->failed_inode = inode;
    pthread_mutex_unlock(&state_lock);
}

void clear_failed_writeback(uint64_t number) {
    pthread_mutex_lock(&state_lock);
    const struct handle *synced = find_locked(number);
    const bool is_marked = synced != NULL && synced->failed_inode != 0;
    for (struct handle *at = handles; is_marked && at <= handles + highest; at++)
        if (at->mapper.node == synced->mapper.node && at->mapper.tree_pid == synced->mapper.tree_pid)
            at->failed_inode = 0;
    pthread_mutex_unlock(&state_lock);
}

size_t describe_failed_writebacks(unsigned char *into, size_t capacity) {
    size_t length = 0;
    pthread_mutex_lock(&state_lock);
    for (struct handle *at = handles; at <= handles + highest; at++) {
        if (at->generation % 2 == 0 || at->closing || at->failed_inode == 0) continue;
        /* The concatenation of encoded messages is one message with all the inodes. */
        const HeldLocks *list =
            CONTROL(held_locks, .n_failed_writebacks = 1, .failed_writebacks = &at->failed_inode);
        if (held_locks__get_packed_size(list) <= capacity - length)
            length += held_locks__pack(list, into + length);
    }
    pthread_mutex_unlock(&state_lock);
    return length;
}

/*
 * Frees a closed handle after its last use. The descriptor is closed last, so that a crash here at worst
 * leaks the descriptor.
 */
static void free_locked(struct handle *handle) {
    int fd = handle->fd, busy_mount = handle->busy_mount, shared_fd = handle->shared.fd;
    if (!handle->closing || handle->users > 0) return;
    drop_hold_locked(handle);
    handle->generation++;
    open_count--;
    handle->next = first_free;
    first_free = (uint32_t)(handle - handles);
    close(fd);
    if (shared_fd >= 0) close(shared_fd);
    if (busy_mount >= 0) close(busy_mount);
}

void unpin_handle(uint64_t number) {
    pthread_mutex_lock(&state_lock);
    struct handle *handle = find_locked(number);
    if (handle != NULL) {
        handle->users--;
        free_locked(handle);
    }
    pthread_mutex_unlock(&state_lock);
}

void close_handle(uint64_t number) {
    pthread_mutex_lock(&state_lock);
    struct handle *handle = find_locked(number);
    if (handle != NULL && !handle->closing) {
        handle->closing = true;
        free_locked(handle);
    }
    pthread_mutex_unlock(&state_lock);
}

void close_all_handles(void (*after_mappable_close)(uint64_t node)) {
    for (uint32_t i = 1; i <= highest; i++) {
        pthread_mutex_lock(&state_lock);
        const struct handle handle = handles[i];
        pthread_mutex_unlock(&state_lock);
        if (handle.generation % 2 == 0) continue;
        close_handle((uint64_t)handle.generation << 32 | i);
        if (handle.mapper.node != 0) after_mappable_close(handle.mapper.node);
    }
}

void close_stale_handles(uint32_t tree_pid, const struct stat *file) {
    struct stat opened;
    pthread_mutex_lock(&state_lock);
    for (uint32_t i = 1; i <= highest; i++) {
        struct handle *handle = &handles[i];
        bool is_stale =
            handle->generation % 2 == 1 && !handle->closing && handle->mapper.tree_pid == tree_pid;
        if (!is_stale || fstat(handle->fd, &opened) != 0) continue;
        handle->closing = opened.st_dev == file->st_dev && opened.st_ino == file->st_ino;
        free_locked(handle);
    }
    pthread_mutex_unlock(&state_lock);
}

uint32_t count_writing_handles(uint32_t tree_pid) {
    uint32_t count = 0;
    pthread_mutex_lock(&state_lock);
    for (const struct handle *at = handles; at <= handles + highest; at++)
        count += at->generation % 2 == 1 && at->mapper.tree_pid == tree_pid; /* NO_TREE if opened read-only */
    pthread_mutex_unlock(&state_lock);
    return count;
}

size_t list_handle_descriptors(int *into, size_t count) {
    for (uint32_t i = 1; i < MAX_HANDLES; i++) {
        if (handles[i].generation % 2 == 0 || handles[i].closing) continue;
        into[count++] = handles[i].fd;
        if (handles[i].busy_mount >= 0) into[count++] = handles[i].busy_mount;
        if (handles[i].shared.fd >= 0) into[count++] = handles[i].shared.fd;
        if (handles[i].hold.fd != 0) into[count++] = handles[i].hold.fd;
    }
    return count;
}
