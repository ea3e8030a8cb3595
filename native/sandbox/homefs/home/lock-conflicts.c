/* Finds the holders of conflicting range locks, and cycles among them. See lock-conflicts.h. */
#include "sandbox/homefs/home/lock-conflicts.h"

#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/proc-path.h"

#include "base/files/read-line.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { MAX_CYCLE_LENGTH = 10 }; /* MAX_DEADLK_ITERATIONS in the kernel's fs/locks.c */

static bool ends_before(const struct flock *range, const struct flock *other) {
    return range->l_len != 0 && other->l_start - range->l_start >= range->l_len;
}

static bool conflicts(const struct flock *one, const struct flock *other) {
    return (one->l_type == F_WRLCK || other->l_type == F_WRLCK) && !ends_before(one, other) &&
           !ends_before(other, one);
}

const struct owner *find_blocker(const struct wanted_lock *wanted) {
    struct flock ranges[MAX_OWNER_RANGES];
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;) {
        if (!at->has_used_ranges || at->node != wanted->node || at->owner == wanted->owner) continue;
        for (int i = list_owner_ranges(at, ranges) - 1; i >= 0; i--)
            if (conflicts(&ranges[i], &wanted->range)) return at;
    }
    return NULL;
}

/* Returns the PID of a local process that holds a conflicting POSIX lock, or a value below 1. */
static pid_t find_local_blocker(const struct wanted_lock *wanted) {
    struct flock range = wanted->range;
    int fd = pin_node(wanted->node);
    if (fd < 0) return 0;
    int file = type_of_node(wanted->node) == S_IFREG ? reopen(fd, O_RDONLY) : -1;
    unpin_node(wanted->node);
    bool is_locked = file >= 0 && fcntl(file, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
    if (file >= 0) close(file);
    return is_locked ? range.l_pid : 0;
}

/* Finds the request for which a local process waits, if the sandbox knows the file. /proc is the cwd. */
static bool find_local_request(pid_t pid, struct wanted_lock *wanted) {
    char line[256], type[16], end[24];
    unsigned major, minor;
    unsigned long inode;
    long long start;
    int waiter;
    FILE *locks = pid > 0 ? fopen("locks", "re") : NULL;
    *wanted = (struct wanted_lock){0};
    while (locks != NULL && wanted->node == 0 && read_line(line, sizeof line, locks)) {
        if (sscanf(line, "%*d: -> POSIX %*s %15s %d %x:%x:%lu %lld %23s", type, &waiter, &major, &minor,
                   &inode, &start, end) != 7 ||
            waiter != pid)
            continue;
        wanted->node =
            find_node(&(struct stat){.st_dev = makedev(major, minor), .st_ino = inode, .st_mode = S_IFREG});
        wanted->range = (struct flock){.l_type = strcmp(type, "WRITE") == 0 ? F_WRLCK : F_RDLCK,
                                       .l_start = start,
                                       .l_len = strcmp(end, "EOF") == 0 ? 0 : atoll(end) - start + 1};
    }
    if (locks != NULL) fclose(locks);
    return wanted->node != 0;
}

bool holds_range_lock(uint64_t owner) {
    struct flock ranges[MAX_OWNER_RANGES];
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;)
        if (at->has_used_ranges && at->owner == owner && list_owner_ranges(at, ranges) != 0) return true;
    return false;
}

enum chain_end follow_chain(struct lock_chain *chain, const struct wanted_lock *origin,
                            const struct wanted_lock *waiting, size_t count, bool follows_local) {
    for (; chain->steps < MAX_CYCLE_LENGTH; chain->steps++) {
        const struct owner *blocker = find_blocker(&chain->next);
        const struct wanted_lock *next = waiting;
        struct wanted_lock local;
        if (blocker == NULL) {
            if (!follows_local) return CHAIN_ENDS;
            if (!find_local_request(find_local_blocker(&chain->next), &local)) return CHAIN_LEAVES;
            chain->next = local;
            continue;
        }
        if (origin != NULL && blocker->owner == origin->owner) return CHAIN_CLOSES;
        while (next < waiting + count && next->owner != blocker->owner) next++;
        if (next == waiting + count) return CHAIN_ENDS;
        chain->next = *next;
    }
    return CHAIN_ENDS;
}
