/*
 * krg-proc-reader.node is a Node.js addon that reads files and links in /proc/PID without waiting for the
 * process.
 *
 * A process holds its exec_update_lock during execve(2), and can keep the lock for any time, for example
 * while it closes a file on a FUSE file system that does not respond. Many entries of /proc/PID wait for that
 * lock: on Linux 6.1 and 6.12, these include stat, io, auxv and all links. The wait ignores O_NONBLOCK and
 * ends only with SIGKILL, and Node.js cannot abandon a thread. The addon therefore makes the system calls in
 * a thread of its own, and abandons that thread as soon as the thread waits for a lock.
 *
 * An access to /proc/PID/fd can block too. The kernel holds each open file for a moment, and so the reader
 * makes the last close if the process closes its descriptor in that moment.
 *
 * Only the agent's main thread may use the addon. See agent/platform/linux/proc/exec-locked-entries.ts.
 */
#include "lib/node-api.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    KEY_LIMIT = 2 << 22, /* the PIDs of two namespaces */
    MAX_ENTRIES = 64,
    MAX_ENTRY_BYTES = 4096, /* the longest link target; the files that the agent reads here are shorter */
    MAX_RESULT_BYTES = MAX_ENTRIES * (sizeof(int32_t) + MAX_ENTRY_BYTES),
    MAX_NAMES = 4096, /* of a directory */
    STACK_BYTES = 64 << 10,
    POLL_INTERVAL_NS = 200000,
};

/* What to read from each path. As in exec-locked-entries.ts. */
enum entry_kind { KIND_FILE, KIND_LINK, KIND_DIRECTORY, KIND_MODE, KIND_COUNT, FORGET_KEY = KIND_COUNT };

enum reader_state { IDLE, BUSY, ABANDONED };

/* A thread and its current request. The thread frees the structure after it has been abandoned. */
struct reader {
    _Atomic enum reader_state state; /* also the futex on which both threads wait */
    pthread_t thread;
    _Atomic pid_t tid; /* 0 until the thread has started */
    uint32_t key;
    uint32_t kind;                /* an enum entry_kind */
    char paths[MAX_ENTRIES * 64]; /* separated by spaces */
    size_t result_bytes;
    char result[MAX_RESULT_BYTES];
};

static struct reader *current;
/* The processes for which an abandoned thread still waits. One process thus costs at most one thread. */
static _Atomic bool is_blocking[KEY_LIMIT];

static void wait_while(struct reader *reader, enum reader_state state, const struct timespec *timeout) {
    syscall(SYS_futex, &reader->state, FUTEX_WAIT_PRIVATE, state, timeout);
}

static void wake(struct reader *reader) {
    syscall(SYS_futex, &reader->state, FUTEX_WAKE_PRIVATE, 1);
}

/* Reads a single-record file. Returns the length, or a negative errno. */
static ssize_t read_file(const char *path, char *text, size_t capacity) {
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return -errno;
    ssize_t length = read(file, text, capacity);
    if (length < 0) length = -errno;
    close(file);
    return length;
}

static ssize_t read_link(const char *path, char *text, size_t capacity) {
    ssize_t length = readlink(path, text, capacity);
    return length < 0 ? -errno : length;
}

/* Writes the first names of a directory, each followed by a space. */
static ssize_t read_directory(const char *path, char *text, size_t capacity) {
    DIR *directory = opendir(path);
    if (directory == NULL) return -errno;
    size_t length = 0, count = 0;
    for (const struct dirent *entry;
         count < MAX_NAMES && capacity - length > NAME_MAX + 1 && (entry = readdir(directory)) != NULL;) {
        if (entry->d_name[0] == '.') continue;
        length += (size_t)snprintf(text + length, capacity - length, "%s ", entry->d_name);
        count++;
    }
    closedir(directory);
    return (ssize_t)length;
}

/* Writes the mode of a link as a decimal number. */
static ssize_t read_mode(const char *path, char *text, size_t capacity) {
    struct stat status;
    return lstat(path, &status) != 0 ? -errno : snprintf(text, capacity, "%u", status.st_mode);
}

static void read_entries(struct reader *reader) {
    static ssize_t (*const READERS[KIND_COUNT])(const char *, char *, size_t) = {read_file, read_link,
                                                                                 read_directory, read_mode};
    /* A directory gets the whole buffer. */
    const int max_count = reader->kind == KIND_DIRECTORY ? 1 : MAX_ENTRIES;
    const size_t capacity = MAX_RESULT_BYTES / (size_t)max_count - sizeof(int32_t);
    char *rest = NULL, *end = reader->result;
    char *path = strtok_r(reader->paths, " ", &rest);
    for (int count = 0; path != NULL && count < max_count; count++, path = strtok_r(NULL, " ", &rest)) {
        int32_t length = (int32_t)READERS[reader->kind](path, end + sizeof length, capacity);
        memcpy(end, &length, sizeof length);
        end += sizeof length + (length > 0 ? (size_t)length : 0);
    }
    reader->result_bytes = (size_t)(end - reader->result);
}

static void *serve_requests(void *argument) {
    struct reader *reader = argument;
    pthread_setname_np(pthread_self(), "krg-proc-reader");
    /* An empty descriptor table of its own, so that abandoned threads cannot use up the agent's descriptors.
     */
    syscall(SYS_close_range, 0, ~0U, CLOSE_RANGE_UNSHARE);
    reader->tid = gettid();
    for (;;) {
        while (reader->state == IDLE) wait_while(reader, IDLE, NULL);
        read_entries(reader);
        if (atomic_exchange(&reader->state, IDLE) == ABANDONED) break;
        wake(reader);
    }
    is_blocking[reader->key] = false;
    free(reader);
    return NULL;
}

/* Returns NULL if no memory or no PID is free. */
static struct reader *start_reader(void) {
    struct reader *reader = calloc(1, sizeof *reader);
    if (reader == NULL) return NULL;
    pthread_attr_t attributes;
    sigset_t all;
    sigfillset(&all);
    sigdelset(&all, SIGURG); /* see run_request() */
    pthread_attr_init(&attributes);
    pthread_attr_setsigmask_np(&attributes, &all);
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    int error = pthread_create(&reader->thread, &attributes, serve_requests, reader);
    pthread_attr_destroy(&attributes);
    if (error == 0) return reader;
    free(reader);
    return NULL;
}

/* A new thread does not inherit the agent's real-time policy, and would wait behind the users' programs. */
static void share_priority(pthread_t thread) {
    struct sched_param priority;
    if (sched_getparam(0, &priority) == 0) pthread_setschedparam(thread, sched_getscheduler(0), &priority);
}

/* Returns whether a thread is in uninterruptible sleep, as opposed to running or waiting for a CPU. */
static bool is_blocked(pid_t tid) {
    char path[64], text[128];
    snprintf(path, sizeof path, "/proc/self/task/%d/stat", tid);
    ssize_t length = read_file(path, text, sizeof text);
    return length > 0 && memmem(text, (size_t)length, ") D ", 4) != NULL;
}

/* Runs the request of `current`. Returns false if the thread has blocked and is now abandoned. */
static bool run_request(void) {
    struct reader *reader = current;
    reader->state = BUSY;
    wake(reader);
    for (;;) {
        if (reader->state == BUSY) wait_while(reader, BUSY, &(struct timespec){.tv_nsec = POLL_INTERVAL_NS});
        if (reader->state == IDLE) return true;
        share_priority(reader->thread);
        /* Ends the last close of a lingering socket. native/linger-breaker/addon.c installs the handler. */
        pthread_kill(reader->thread, SIGURG);
        if (is_blocked(reader->tid)) break;
    }
    uint32_t key = reader->key;
    is_blocking[key] = true;
    if (!atomic_compare_exchange_strong(&reader->state, &(enum reader_state){BUSY}, ABANDONED)) {
        is_blocking[key] = false;
        return true;
    }
    current = NULL;
    return false;
}

static int32_t handle_call(napi_env environment, void *call) {
    napi_value arguments[4];
    size_t count = 4, length, capacity;
    void *buffer;
    if (current == NULL && (current = start_reader()) == NULL) return -ENOMEM;
    if (napi_get_cb_info(environment, call, &count, arguments, NULL, NULL) != 0 ||
        napi_get_value_uint32(environment, arguments[0], &current->key) != 0 ||
        napi_get_value_string_utf8(environment, arguments[1], current->paths, sizeof current->paths,
                                   &length) != 0 ||
        napi_get_value_uint32(environment, arguments[2], &current->kind) != 0 || current->kind > FORGET_KEY ||
        napi_get_buffer_info(environment, arguments[3], &buffer, &capacity) != 0 ||
        current->key >= KEY_LIMIT || length == sizeof current->paths - 1 || capacity < MAX_RESULT_BYTES)
        return -EINVAL;
    if (current->kind == FORGET_KEY) return is_blocking[current->key] = false;
    if (is_blocking[current->key] || !run_request()) return -EWOULDBLOCK;
    memcpy(buffer, current->result, current->result_bytes);
    return 0;
}

/*
 * read(key, paths, kind, buffer) reads one directory, or up to 64 other entries, of the process that `key`
 * identifies. Spaces separate the paths. For each path, the buffer receives a 32-bit length or negative
 * errno, followed by that many bytes.
 *
 * With FORGET_KEY as the kind, reads nothing, and lets the key pass to another process while a thread still
 * waits.
 *
 * Returns 0, or a negative errno. EWOULDBLOCK means that this read waits for a lock, or that an earlier read
 * for the same process still does. ENOMEM means that no thread could be started.
 */
static napi_value exported_read(napi_env environment, void *call) {
    napi_value result = NULL;
    napi_create_int32(environment, handle_call(environment, call), &result);
    return result;
}

/* The entry point of a Node-API addon. The module's export is the function itself. */
napi_value napi_register_module_v1(napi_env environment, napi_value exports) {
    napi_create_function(environment, "read", NAPI_AUTO_LENGTH, exported_read, NULL, &exports);
    return exports;
}
