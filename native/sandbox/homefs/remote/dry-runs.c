/* Answers the FUSE requests of krg-replayer. See dry-runs.h. */
#include "sandbox/homefs/remote/dry-runs.h"

#include "sandbox/common/supervisor.h"
#include "sandbox/homefs/remote/fuse-connections.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/* A phantom is a file that exists only for the replayer. The lowest bit of its node ID marks a directory. */
static const uint64_t PHANTOM_BIT = 1ULL << 61, PHANTOM_HANDLE = 1ULL << 62;
/* Another process can cache the real state of a name again before the replayer's lookup. */
enum { MAX_ATTEMPTS = 20 };

static struct pretense {
    struct place place;
    uint32_t state;
    bool was_looked_up;
} pretenses[2];
static pthread_mutex_t pretense_lock = PTHREAD_MUTEX_INITIALIZER;
static _Atomic uint32_t *replayer_pid; /* shared memory; 0: no replayer */
static int replayer = -1;

_Atomic uint32_t *init_dry_runs(int socket) {
    replayer = socket;
    return replayer_pid = allocate_shared(sizeof *replayer_pid, true);
}

int replayer_descriptor(void) {
    return replayer;
}

/* ---- steps ---- */

static void expire(const struct place *place) {
    size_t length = strlen(place->name);
    struct {
        struct fuse_out_header head;
        struct entry_invalidation entry;
        char name[NAME_MAX + 1];
    } message = {.head.error = FUSE_NOTIFY_INVAL_ENTRY,
                 .entry = {place->node.id, (uint32_t)length, FUSE_EXPIRE_ONLY}};
    message.head.len = (uint32_t)(sizeof message.head + sizeof message.entry + length + 1);
    memcpy(message.name, place->name, length);
    notify_kernel(&message.head);
}

static void set_pretenses(struct pretense first, struct pretense second) {
    pthread_mutex_lock(&pretense_lock);
    pretenses[0] = first;
    pretenses[1] = second;
    pthread_mutex_unlock(&pretense_lock);
}

static int call_replayer(struct replay_step *step) {
    static uint32_t count;
    struct replay_result result = {0};
    /* The socket may still hold the reply to a killed worker process. */
    step->serial = (uint64_t)getpid() << 32 | ++count;
    if (send(replayer, step, sizeof *step, MSG_NOSIGNAL) > 0)
        while (result.serial != step->serial && read(replayer, &result, sizeof result) > 0) continue;
    if (result.serial == step->serial) return (int)result.error;
    *replayer_pid = 0; /* the replayer has exited, and a guest may get its PID */
    return EPIPE;
}

int dry_run(struct replay_step *step, uint32_t at_place, uint32_t at_other) {
    if (at_place == PRETEND_NOTHING) return call_replayer(step);
    int error, attempts = 0;
    do {
        set_pretenses((struct pretense){step->place, at_place, false},
                      (struct pretense){step->other, at_other, false});
        expire(&step->place);
        if (at_other != PRETEND_NOTHING) expire(&step->other);
        error = call_replayer(step);
    } while (error != 0 && error != ENODEV && error != ESTALE && error != EPIPE && ++attempts < MAX_ATTEMPTS);
    set_pretenses((struct pretense){0}, (struct pretense){0});
    return error;
}

/* ---- requests ---- */

static struct fuse_attr phantom_attributes(uint64_t node) {
    return (struct fuse_attr){.ino = 1, .mode = (node % 2 == 1 ? S_IFDIR : S_IFREG) | 0777, .nlink = 1};
}

static bool reply(const struct fuse_in_header *in, int error, const void *body, size_t size) {
    reply_to_kernel(in->unique, error, body, size);
    return true;
}

static bool reply_with_phantom(const struct fuse_in_header *in, bool is_directory) {
    static uint32_t count;
    uint64_t node = PHANTOM_BIT | (uint64_t)++count << 1 | is_directory;
    const struct fuse_entry_out entry = {.nodeid = node, .attr = phantom_attributes(node)};
    return reply(in, 0, &entry, sizeof entry);
}

static bool answer_lookup(struct fuse_in_header *in) {
    char *name = (char *)(in + 1);
    uint32_t state = PRETEND_NOTHING;
    pthread_mutex_lock(&pretense_lock);
    for (struct pretense *at = pretenses; at < pretenses + 2; at++) {
        if (at->state == PRETEND_NOTHING || at->place.node.id != in->nodeid ||
            strcmp(at->place.name, name) != 0)
            continue;
        at->was_looked_up = true;
        state = at->state;
    }
    pthread_mutex_unlock(&pretense_lock);
    if (state == PRETEND_NOTHING) return false;
    if (state == PRETEND_ABSENT) return reply(in, -ENOENT, NULL, 0);
    if (state > PRETEND_ABSENT) return reply_with_phantom(in, state == PRETEND_DIRECTORY);
    /* The home must count the lookup of a real file. See STUB_BIT for the lookup by number. */
    in->nodeid = FUSE_ROOT_ID;
    in->len = (uint32_t)(sizeof *in + (size_t)snprintf(name, 16, "%u", state) + 1);
    return false;
}

/* The kernel would otherwise apply the change of a name to a real file that it had cached. */
static bool has_found_pretenses(void) {
    bool has_found = true;
    pthread_mutex_lock(&pretense_lock);
    for (const struct pretense *at = pretenses; at < pretenses + 2; at++)
        has_found &= at->state == PRETEND_NOTHING || at->was_looked_up;
    pthread_mutex_unlock(&pretense_lock);
    return has_found;
}

static bool answer_attributes(struct fuse_in_header *in) {
    const struct fuse_attr_out attributes = {.attr = phantom_attributes(in->nodeid)};
    if ((in->nodeid & PHANTOM_BIT) != 0) return reply(in, 0, &attributes, sizeof attributes);
    in->opcode = FUSE_GETATTR;
    in->len = sizeof *in + sizeof(struct fuse_getattr_in);
    memset(in + 1, 0, sizeof(struct fuse_getattr_in));
    return false;
}

bool answer_dry_run(struct fuse_in_header *in) {
    const struct fuse_open_out opened = {.fh = PHANTOM_HANDLE, .open_flags = FOPEN_KEEP_CACHE};
    /* A release names no process. */
    if (in->opcode == FUSE_RELEASE)
        return ((const struct fuse_release_in *)(const void *)(in + 1))->fh == PHANTOM_HANDLE &&
               reply(in, 0, NULL, 0);
    if (in->pid == 0 || replayer_pid == NULL || in->pid != *replayer_pid || !expects_reply(in->opcode))
        return false;
    switch (in->opcode) {
    case FUSE_LOOKUP: return answer_lookup(in);
    case FUSE_GETATTR:
    case FUSE_SETATTR: return answer_attributes(in);
    case FUSE_GETXATTR: return (in->nodeid & PHANTOM_BIT) != 0 && reply(in, -ENODATA, NULL, 0);
    /* The kernel may flush mapped pages before it changes attributes. */
    case FUSE_WRITE:
    case FUSE_ACCESS:
    case FUSE_STATFS: return false;
    case FUSE_OPEN: return reply(in, 0, &opened, sizeof opened);
    case FUSE_FLUSH: return reply(in, 0, NULL, 0);
    case FUSE_MKNOD:
    case FUSE_MKDIR: return reply_with_phantom(in, in->opcode == FUSE_MKDIR);
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_RENAME: return reply(in, has_found_pretenses() ? 0 : -EAGAIN, NULL, 0);
    default: return reply(in, -EPERM, NULL, 0);
    }
}
