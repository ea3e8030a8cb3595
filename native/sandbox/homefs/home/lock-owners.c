/*
 * Table of lock owners in the homefs file server on the home node. The server holds the locks of remote
 * processes through one open file description per owner and file. Locks that a process took before it left
 * home are held by a helper process, krg-locks, to which this module forwards lock calls.
 */
#include "sandbox/homefs/home/lock-owners.h"

#include "base/agent/control.h"
#include "base/files/read-line.h"
#include "base/files/text-files.h"
#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/proc-path.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { MAX_OWNERS = 4096, CALL_TIMEOUT_MS = 1000 };
/*
 * Placeholder in fdinfo format, for the locks of an owner that still awaits their handover or their file's
 * claim, or whose krg-locks does not reply. agent/migration/source/file-locks.ts recognizes the kind
 * PROMISED.
 */
static const char PENDING_LOCK_TEXT[] = "\nlock: 1: PROMISED ADVISORY WRITE 0 0 0 EOF";

static struct owner *owners;  /* shared memory; outlives a killed worker process */
static uint32_t *last_number; /* shared memory */

void init_lock_owners(void) {
    owners = allocate_shared(MAX_OWNERS * sizeof *owners, false);
    last_number = allocate_shared(sizeof *last_number, false);
}

struct owner *next_owner(struct owner *at) {
    at = at == NULL ? owners : at + 1;
    while (at < owners + MAX_OWNERS && at->fd == 0) at++;
    return at < owners + MAX_OWNERS ? at : NULL;
}

struct owner *find_owner(uint64_t node, uint64_t owner) {
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;)
        if (at->kind == OWNER_PROCESS && at->node == node && at->owner == owner) return at;
    return NULL;
}

struct owner *find_cover(uint64_t node) {
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;)
        if (at->kind == OWNER_COVER && at->node == node) return at;
    return NULL;
}

bool has_lock_owners(uint64_t node) {
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;)
        if (at->node == node && at->has_used_ranges) return true;
    return false;
}

struct owner *add_owner(const struct owner *owner, int fd) {
    for (struct owner *at = owners; at < owners + MAX_OWNERS; at++) {
        if (at->fd != 0) continue;
        *at = *owner;
        at->number = ++*last_number;
        at->fd = fd;
        return at;
    }
    close(fd);
    return NULL;
}

void drop_owner(struct owner *owner) {
    int fd = owner->fd;
    owner->fd = 0; /* before close(), so that a crash here at worst leaks the descriptor */
    close(fd);
}

/*
 * Sends a request to krg-locks. Returns the length of the reply, or -1 with errno. The call has a timeout
 * because krg-locks runs as the user, who may have stopped the process. Late replies to earlier requests are
 * discarded.
 */
static ssize_t call_lock_holder(int fd, struct lock_request *call, size_t size) {
    static uint32_t last;
    struct pollfd poll_entry = {.fd = fd, .events = POLLIN};
    uint32_t serial = call->serial = ++last;
    if (send(fd, call, sizeof *call, MSG_NOSIGNAL | MSG_DONTWAIT) < 0) return -1;
    while (poll(&poll_entry, 1, CALL_TIMEOUT_MS) == 1) {
        ssize_t length = recv(fd, call, size, MSG_DONTWAIT);
        if (length < (ssize_t)sizeof *call || call->serial == serial) return length;
    }
    errno = ETIMEDOUT;
    return -1;
}

int delegate_lock_call(const struct owner *owner, int command, struct flock *range) {
    struct lock_request call = {.command = command, .range = *range};
    ssize_t size = call_lock_holder(owner->fd, &call, sizeof call);
    if (size != (ssize_t)sizeof call) return size < 0 && errno == ETIMEDOUT ? -ETIMEDOUT : -ENOLCK;
    *range = call.range;
    return -call.error;
}

int set_owner_lock(const struct owner *owner, struct flock range) {
    if (owner->is_delegated) return delegate_lock_call(owner, F_SETLK, &range);
    return fcntl(owner->fd, F_OFD_SETLK, &range) == 0 ? 0 : -errno;
}

/* Returns the owner's locks as text in the format of /proc/PID/fdinfo. */
static const char *read_locks(const struct owner *owner) {
    static struct lock_list list;
    char path[32];
    memset(&list, 0, sizeof list);
    if (!owner->awaits_handover && !owner->is_delegated) {
        snprintf(path, sizeof path, "self/fdinfo/%d", owner->fd);
        return read_text(path, list.text, sizeof list.text) > 0 ? list.text : "";
    }
    bool has_list = owner->is_delegated &&
                    call_lock_holder(owner->fd, &list.call, sizeof list - 1) >= (ssize_t)sizeof list.call;
    return has_list ? list.text : PENDING_LOCK_TEXT;
}

/* Parses a "lock:" line of fdinfo into `kind` (16 bytes) and the range that the process has requested. */
static bool parse_lock(const char *line, char *kind, struct flock *range) {
    char type[16], end[24];
    long long start, last;
    if (sscanf(line, "\nlock: %*d: %15s %*s %15s %*d %*s %lld %23s", kind, type, &start, end) != 4 ||
        start < 0)
        return false;
    bool has_end = sscanf(end, "%lld", &last) == 1 && last >= start && last < INT64_MAX; /* else "EOF" */
    *range = (struct flock){.l_type = strcmp(type, "WRITE") == 0 ? F_WRLCK : F_RDLCK,
                            .l_whence = SEEK_SET,
                            .l_start = start % SHADOW_OFFSET,
                            .l_len = has_end ? last - start + 1 : 0};
    return true;
}

int list_owner_ranges(const struct owner *owner, struct flock *ranges) {
    char kind[16];
    int count = 0;
    const char *locks = read_locks(owner);
    if (locks == PENDING_LOCK_TEXT || strlen(locks) + 1 >= sizeof((struct lock_list *)NULL)->text) return -1;
    for (const char *at = locks; count < MAX_OWNER_RANGES && (at = strstr(at, "\nlock:")) != NULL; at++)
        count += parse_lock(at, kind, &ranges[count]) && strcmp(kind, "FLOCK") != 0;
    return count;
}

/*
 * Reads the path (PATH_MAX bytes, length in `*size`) and status of the locked file. Returns 0, or a negative
 * value on failure.
 */
static int stat_owner_file(const struct owner *owner, char *path, ssize_t *size, struct stat *file) {
    int fd = pin_node(owner->node);
    if (fd < 0) return fd;
    *size = readlink(proc_path(fd), path, PATH_MAX);
    int result = *size > 0 && fstat(fd, file) == 0 ? 0 : -1;
    unpin_node(owner->node);
    return result;
}

static size_t describe_owner(const struct owner *owner, bool may_move, unsigned char *into, size_t capacity) {
    char path[PATH_MAX + 1], kind[16];
    struct flock range;
    struct stat file;
    size_t length = 0;
    ssize_t size;
    if (stat_owner_file(owner, path, &size, &file) != 0) return 0;
    path[size] = '\0';
    const char *locks = may_move ? PENDING_LOCK_TEXT : read_locks(owner);
    for (const char *at = locks; (at = strstr(at, "\nlock:")) != NULL; at++) {
        if (!parse_lock(at, kind, &range)) continue;
        if (owner->kind == OWNER_COVER) range.l_len = 0; /* the agent cannot represent the true length */
        HeldLock *lock = CONTROL(held_lock, .owner_id = owner->number, .pid = owner->pid, .kind = kind,
                                 .write = range.l_type == F_WRLCK, .start = (uint64_t)range.l_start,
                                 .length = (uint64_t)range.l_len, .inode = file.st_ino, .path = path);
        /* The concatenation of encoded messages is one message with all the locks. */
        const HeldLocks *list = CONTROL(held_locks, .n_locks = 1, .locks = &lock);
        if (held_locks__get_packed_size(list) > capacity - length) return length;
        length += held_locks__pack(list, into + length);
    }
    return length;
}

size_t describe_owners(unsigned char *into, size_t capacity, bool (*may_move_ranges)(uint64_t node)) {
    size_t length = 0;
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;)
        length += describe_owner(at, at->has_used_ranges && may_move_ranges(at->node), into + length,
                                 capacity - length);
    return length;
}

int copy_owner_descriptor(uint32_t number, struct lock_copy *lock, struct owner **owner) {
    int fd = -1;
    lock->kind = LOCK_KIND_RANGE;
    for (struct owner *at = NULL; fd < 0 && (at = next_owner(at)) != NULL;) {
        if (at->number != number) continue;
        fd = dup(at->fd);
        if (at->kind != OWNER_PROCESS) lock->kind = LOCK_KIND_SANDBOX;
        else if (at->is_delegated) lock->kind = LOCK_KIND_PROCESS;
        else if (strstr(read_locks(at), "FLOCK") != NULL) lock->kind = LOCK_KIND_FLOCK;
        identify_node(at->node, &lock->dev, &lock->ino);
        at->is_migrating = true;
        *owner = at;
    }
    return fd;
}

size_t list_owner_descriptors(int *into, size_t count) {
    for (struct owner *at = NULL; (at = next_owner(at)) != NULL;) into[count++] = at->fd;
    return count;
}
