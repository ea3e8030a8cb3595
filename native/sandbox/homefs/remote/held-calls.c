/* Holds the system calls that would use a named pipe, a Unix socket or a directory lock. See held-calls.h. */
#include "sandbox/homefs/remote/held-calls.h"

#include "base/files/text-files.h"
#include "base/io/byte-queue.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "sandbox/common/guest-cgroup.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/remote/fuse-connections.h"
#include "sandbox/homefs/remote/request-origin.h"

#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>

enum { REPEAT_INTERVAL_MS = 20, INSPECTION_RETRY_MS = 1, INSPECTION_TIMEOUT_MS = 10000 };

/* Each entry blocks one thread of a guest or of guests/init/flock-worker.h, which bounds the queue. */
static struct held_call {
    struct held_call *next;
    uint64_t kernel_unique;
    uint32_t type; /* S_IFIFO, S_IFSOCK or S_IFDIR; 0 once the call has been inspected */
    long long since_ms, due_ms;
    struct fuse_in_header in; /* `pid` is the thread; the request's body follows */
} *first, **last = &first;
static pthread_mutex_t state_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t queued = PTHREAD_COND_INITIALIZER;
static request_forwarder *forward;

static void append_call(struct held_call *call, int delay_ms) {
    call->next = NULL;
    call->due_ms = now_ms() + delay_ms;
    pthread_mutex_lock(&state_lock);
    *last = call;
    last = &call->next;
    pthread_cond_signal(&queued);
    pthread_mutex_unlock(&state_lock);
}

static void hold(const struct fuse_in_header *in, uint64_t kernel_unique, uint32_t thread, uint32_t type) {
    struct held_call *call = malloc(sizeof *call - sizeof *in + in->len);
    if (call == NULL) kill_self();
    *call = (struct held_call){.kernel_unique = kernel_unique, .type = type, .since_ms = now_ms()};
    memcpy(&call->in, in, in->len);
    call->in.pid = thread;
    append_call(call, type == 0 ? REPEAT_INTERVAL_MS : 0);
}

/* Returns whether the request announces a lock, and sets the locking thread. A guest can name only itself. */
static bool find_locking_thread(const struct fuse_in_header *in, long *thread) {
    const char *name = (const char *)(in + 1) + sizeof(struct fuse_getxattr_in);
    const size_t prefix_length = strlen(REPORTED_LOCK_PREFIX);
    *thread = in->pid;
    if (in->opcode != FUSE_GETXATTR) return false;
    return strcmp(name, DIRECTORY_LOCK_ATTRIBUTE) == 0 ||
           (strncmp(name, REPORTED_LOCK_PREFIX, prefix_length) == 0 && !is_guest_thread(in->pid) &&
            parse_number(name + prefix_length, 1, INT32_MAX, thread));
}

bool hold_directory_lock(const struct fuse_in_header *in) {
    long thread;
    if (!find_locking_thread(in, &thread)) return false;
    /* The home decides on a FUSE_GETATTR, as for a named pipe, and always replies with an error. */
    struct {
        struct fuse_in_header in;
        struct fuse_getattr_in getattr;
    } request = {.in = *in};
    request.in.opcode = FUSE_GETATTR;
    request.in.len = sizeof request;
    request.in.unique &= ~RESEND_BIT;
    hold(&request.in, in->unique, (uint32_t)thread, S_IFDIR);
    return true;
}

bool hold_request(const struct fuse_in_header *in, uint64_t kernel_unique) {
    if (in->opcode != FUSE_MKNOD || !S_ISSOCK(((const struct fuse_mknod_in *)(const void *)(in + 1))->mode))
        return false;
    hold(in, kernel_unique, in->pid, S_IFSOCK);
    return true;
}

bool hold_after_reply(const struct fuse_in_header *in, uint64_t kernel_unique, uint32_t thread,
                      const struct fuse_out_header *response) {
    struct fuse_attr_out out = {0};
    uint32_t flags = call_flags(in->opcode, in + 1);
    if (in->opcode == FUSE_GETATTR && response->error == 0 && response->len >= sizeof *response + sizeof out)
        memcpy(&out, response + 1, sizeof out);
    bool is_held = (flags & CALL_INSPECTED) != 0
                       ? (flags & CONNECTS_PROCESSES) != 0 && response->error == -RECALL_PENDING
                       : S_ISFIFO(out.attr.mode) || S_ISSOCK(out.attr.mode);
    if (is_held) hold(in, kernel_unique, thread, out.attr.mode & S_IFMT);
    return is_held;
}

/* agent/migration/source/cut-calls.ts has the same list of calls. */
static bool connects_processes(const struct held_call *call, int number) {
    if (call->in.opcode == FUSE_MKNOD) return number == SYS_bind;
    if (call->type == S_IFDIR) /* fcntl(2) takes only read locks on a directory */
        return number == SYS_flock || number == SYS_clone || number == SYS_unshare || number == SYS_chroot;
    if (call->type == S_IFIFO)
        return number == SYS_open || number == SYS_creat || number == SYS_openat || number == SYS_openat2;
    return number == SYS_connect || number == SYS_sendto || number == SYS_sendmsg || number == SYS_sendmmsg;
}

/* A restore opens the tree's private named pipes, and binds its private sockets, in the tree's cgroup. */
static bool is_restorer(uint32_t thread) {
    char path[40], name[32];
    snprintf(path, sizeof path, "/proc/%u/comm", thread);
    return read_text(path, name, sizeof name) > 0 && strcmp(name, "criu\n") == 0;
}

/* Sets the request's flags. Returns false if the thread's system call is not known yet. */
static bool inspect_call(struct held_call *call) {
    uint32_t thread = call->in.pid, flags = CALL_INSPECTED;
    if (is_guest_thread(thread) && !is_restorer(thread)) {
        int number = find_system_call(thread);
        if (number == CALL_UNKNOWN) return false;
        if (connects_processes(call, number)) flags |= CONNECTS_PROCESSES;
    }
    if (call->in.opcode == FUSE_MKNOD) ((struct fuse_mknod_in *)(void *)(&call->in + 1))->padding = flags;
    else ((struct fuse_getattr_in *)(void *)(&call->in + 1))->dummy = flags;
    return true;
}

static void continue_call(struct held_call *call) {
    uint32_t thread = call->in.pid;
    bool must_fail;
    if (call->type == 0) {
        must_fail = is_being_frozen(thread) || is_thread_killed(thread);
    } else {
        must_fail = !inspect_call(call);
        if (must_fail && now_ms() - call->since_ms < INSPECTION_TIMEOUT_MS)
            return append_call(call, INSPECTION_RETRY_MS);
    }
    bool needs_tree = thread != 0 && (call->in.opcode == FUSE_MKNOD ||
                                      (call_flags(call->in.opcode, &call->in + 1) & CONNECTS_PROCESSES) != 0);
    if (must_fail) reply_to_kernel(call->kernel_unique, -WRONG_NODE, NULL, 0);
    else if (call->type == S_IFDIR && !needs_tree) reply_to_kernel(call->kernel_unique, -ENODATA, NULL, 0);
    else forward(&call->in, call->kernel_unique, needs_tree ? find_tree_pid(thread) : NO_TREE);
    free(call);
}

static void continue_next_call(void) {
    pthread_mutex_lock(&state_lock);
    while (first == NULL) pthread_cond_wait(&queued, &state_lock);
    struct held_call *call = first;
    if ((first = call->next) == NULL) last = &first;
    pthread_mutex_unlock(&state_lock);
    long long delay_ms = call->due_ms - now_ms();
    if (delay_ms > 0) poll(NULL, 0, (int)delay_ms);
    continue_call(call);
}

static void *continue_calls(void *unused) {
    for (;;) continue_next_call();
    return unused;
}

void start_held_calls(request_forwarder *forwarder) {
    pthread_t thread;
    forward = forwarder;
    if (pthread_create(&thread, NULL, continue_calls, NULL) != 0) die(EXIT_REFUSED, "cannot create a thread");
}
