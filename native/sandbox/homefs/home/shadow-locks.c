/* Range locks on a file that belongs to the sandbox. See shadow-locks.h. */
#include "sandbox/homefs/home/shadow-locks.h"

#include "sandbox/homefs/home/lock-owners.h"
#include "sandbox/homefs/home/proc-path.h"

#include <unistd.h>

enum { MAX_FILE_LOCKS = 1024 };

static const struct flock COVERED = {.l_whence = SEEK_SET, .l_len = SHADOW_OFFSET},
                          SHADOW = {.l_whence = SEEK_SET, .l_start = SHADOW_OFFSET};

/* The range locks on the file that is being converted, each with the bytes that the process has requested. */
static struct held_lock {
    struct owner *owner;
    struct flock range;
} locks[MAX_FILE_LOCKS];
static const struct held_lock *locks_end;

static bool lock_as(const struct owner *owner, struct flock range, short type) {
    range.l_type = type;
    return set_owner_lock(owner, range) == 0;
}

static bool collect_locks(uint64_t node) {
    struct flock ranges[MAX_OWNER_RANGES];
    struct held_lock *next = locks;
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;) {
        if (at->kind != OWNER_PROCESS || at->node != node) continue;
        int count = list_owner_ranges(at, ranges);
        if (count < 0 || count > locks + MAX_FILE_LOCKS - next) return false;
        for (int i = 0; i < count; i++) *next++ = (struct held_lock){at, ranges[i]};
    }
    locks_end = next;
    return true;
}

/*
 * Chooses the owner whose open file description becomes the cover. That owner's locks turn into the cover
 * atomically, so a process that waits for one of its write locks cannot get in between. Returns NULL if no
 * description is private to this server and free of other locks.
 */
static struct owner *choose_pivot(void) {
    struct owner *pivot = NULL;
    for (const struct held_lock *at = locks; at < locks_end; at++) {
        const struct owner *owner = at->owner;
        if (owner->is_shared || owner->has_used_flock || owner->is_delegated ||
            (fcntl(owner->fd, F_GETFL) & O_ACCMODE) != O_RDWR)
            continue;
        if (pivot == NULL || at->range.l_type == F_WRLCK) pivot = at->owner;
    }
    return pivot;
}

/* Replaces the locks of all owners but `pivot` with read locks of `cover`. */
static void gather_locks(const struct owner *cover, const struct owner *pivot) {
    for (const struct held_lock *at = locks; at < locks_end; at++) {
        if (at->owner == pivot) continue;
        lock_as(at->owner, at->range, F_RDLCK);
        if (lock_as(cover, at->range, F_RDLCK)) lock_as(at->owner, at->range, F_UNLCK);
    }
}

/* Reverts gather_locks(). */
static void scatter_locks(const struct owner *cover, const struct owner *pivot) {
    for (const struct held_lock *at = locks; at < locks_end; at++)
        if (at->owner != pivot) lock_as(at->owner, at->range, F_RDLCK);
    for (const struct held_lock *at = locks; at < locks_end; at++)
        if (at->owner != pivot) lock_as(cover, at->range, F_UNLCK);
    for (const struct held_lock *at = locks; at < locks_end; at++) set_owner_lock(at->owner, at->range);
}

bool cover_file(uint64_t node, int file) {
    if (find_cover(node) != NULL) return true;
    int fd = collect_locks(node) ? reopen(file, O_RDWR) : -1;
    struct owner *cover = fd < 0 ? NULL : add_owner(&(struct owner){.node = node, .kind = OWNER_COVER}, fd);
    if (cover == NULL) return false;
    struct owner *pivot = choose_pivot();
    const struct owner *holder = pivot != NULL ? pivot : cover;
    gather_locks(holder, pivot);
    if (!lock_as(holder, COVERED, F_WRLCK)) {
        scatter_locks(holder, pivot);
        drop_owner(cover);
        return false;
    }
    lock_as(holder, SHADOW, F_UNLCK);
    if (pivot != NULL) {
        cover->fd = pivot->fd;
        pivot->fd = fd;
    }
    for (const struct held_lock *at = locks; at < locks_end; at++) {
        struct flock range = at->range;
        if (range.l_len >= SHADOW_OFFSET - range.l_start) range.l_len = 0;
        range.l_start += SHADOW_OFFSET;
        set_owner_lock(at->owner, range);
    }
    return true;
}

void uncover_file(uint64_t node) {
    struct owner *cover = find_cover(node);
    if (cover == NULL || !collect_locks(node)) return;
    for (const struct held_lock *at = locks; at < locks_end; at++) lock_as(at->owner, SHADOW, F_UNLCK);
    lock_as(cover, COVERED, F_RDLCK);
    for (const struct held_lock *at = locks; at < locks_end; at++) lock_as(at->owner, at->range, F_RDLCK);
    lock_as(cover, COVERED, F_UNLCK); /* another server may still have a copy of the descriptor */
    for (const struct held_lock *at = locks; at < locks_end; at++) set_owner_lock(at->owner, at->range);
    drop_owner(cover);
}

void drop_unused_cover(uint64_t node) {
    struct owner *cover = find_cover(node);
    if (cover != NULL && !has_lock_owners(node)) drop_owner(cover);
}
