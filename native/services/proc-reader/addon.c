/*
 * krg-proc-reader.node is a Node.js addon that reads files and links in /proc/PID synchronously, but without
 * waiting for the process. Such a read can wait indefinitely in three ways:
 *
 * - A process holds its exec_update_lock during execve(2), and can keep the lock for any time, for example
 *   while it closes a file on a FUSE file system that does not respond. On Linux 6.1 and 6.12, stat, io, auxv
 *   and all links wait for that lock. The wait ignores O_NONBLOCK, and ends only with SIGKILL.
 * - An access to /proc/PID/fd holds each open file for a moment. If the process closes its descriptor in that
 *   moment, the reader makes the last close. The last close of a pipe that splice(2) keeps locked ignores
 *   even SIGKILL.
 * - A read of stat or status holds the address space for a moment. If the process exits in that moment, the
 *   reader unmaps the process's files, and waits for their FUSE servers.
 *
 * A child process, krg-proc-reader (main.c), therefore makes the system calls, and the addon abandons the
 * child as soon as the child waits for a lock. A thread would not do: a blocked thread keeps the agent from
 * exiting, and so keeps the service manager from restarting the agent.
 *
 * All threads of the agent share one reader. See agent/platform/linux/proc/exec-locked-entries.ts.
 */
#include "base/agent/node-api.h"
#include "services/proc-reader/protocol.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { MAX_DIRECTORY_BYTES = 64, POLL_INTERVAL_NS = 200000 };

struct reader {
    pid_t pid; /* 0 if there is no reader */
    int requests, replies;
    int stat; /* /proc/PID/stat of the reader */
};

/* A reader that the addon has abandoned and not reaped yet. */
struct abandoned_reader {
    struct abandoned_reader *next;
    pid_t pid;
    char directory[MAX_DIRECTORY_BYTES]; /* of the process that blocks the reader; empty if unknown */
    struct stat identity; /* of `directory`; tells the process from a later holder of its PID */
};

enum outcome { ANSWERED, BLOCKED, EXITED };

/* Protects all other variables. Priority inheritance keeps a preempted worker from delaying the main thread.
 */
static pthread_mutex_t lock;
static char program[PATH_MAX];
static struct reader current;
static struct abandoned_reader *abandoned;
static time_t reaped_at_s;
static struct reply reply;

static bool identify(const char *directory, struct stat *identity) {
    return lstat(directory, identity) == 0;
}

/* The program has the addon's path without the extension. */
__attribute__((constructor)) static void initialize(void) {
    pthread_mutexattr_t attributes;
    pthread_mutexattr_init(&attributes);
    pthread_mutexattr_setprotocol(&attributes, PTHREAD_PRIO_INHERIT);
    pthread_mutex_init(&lock, &attributes);
    Dl_info addon;
    if (dladdr(&lock, &addon) != 0)
        snprintf(program, sizeof program, "%.*s", (int)(strlen(addon.dli_fname) - strlen(".node")),
                 addon.dli_fname);
}

/* Returns the PID of a new reader with the given stdin and stdout, or 0. */
static pid_t spawn_reader(int input, int output) {
    pid_t pid;
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    const bool is_started =
        posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO) == 0 &&
        posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO) == 0 &&
        posix_spawn(&pid, program, &actions, NULL, (char *[]){program, NULL}, environ) == 0;
    posix_spawn_file_actions_destroy(&actions);
    if (!is_started) return 0;
    /* A child does not inherit the agent's real-time policy, and would wait behind the users' programs. */
    struct sched_param priority;
    if (sched_getparam(getpid(), &priority) == 0)
        sched_setscheduler(pid, sched_getscheduler(getpid()), &priority);
    return pid;
}

/*
 * Closes the pipes of `current`, so that the reader exits after its current request.
 *
 * `directory` is that of the process that blocks the reader, or empty.
 */
static void abandon_reader(const char *directory) {
    close(current.requests);
    close(current.replies);
    close(current.stat);
    struct abandoned_reader *entry = current.pid == 0 ? NULL : calloc(1, sizeof *entry);
    if (entry != NULL) {
        *entry = (struct abandoned_reader){.next = abandoned, .pid = current.pid};
        if (identify(directory, &entry->identity)) strcpy(entry->directory, directory);
        abandoned = entry;
    }
    current.pid = 0;
}

/* Sets `current`. Returns false if the program is missing, or if no PID, descriptor or memory is free. */
static bool start_reader(void) {
    int requests[2] = {-1, -1}, replies[2] = {-1, -1};
    const bool has_pipes = pipe2(requests, O_CLOEXEC) == 0 && pipe2(replies, O_CLOEXEC) == 0;
    current =
        (struct reader){has_pipes ? spawn_reader(requests[0], replies[1]) : 0, requests[1], replies[0], -1};
    close(requests[0]);
    close(replies[1]);
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/stat", current.pid);
    if (current.pid != 0 && (current.stat = open(path, O_RDONLY | O_CLOEXEC)) >= 0) return true;
    abandon_reader("");
    return false;
}

/* Returns whether `current` is in uninterruptible sleep, as opposed to running or waiting for a CPU. */
static bool is_reader_blocked(void) {
    char text[64] = "";
    pread(current.stat, text, sizeof text - 1, 0);
    return strstr(text, ") D ") != NULL;
}

/* Sends the request to `current`, and waits for `reply`. */
static enum outcome exchange(const struct request *request) {
    const size_t header_bytes = offsetof(struct reply, result);
    if (write(current.requests, request, sizeof request->kind + strlen(request->paths) + 1) < 0)
        return EXITED;
    for (size_t received = 0; received < header_bytes || received < header_bytes + reply.result_bytes;) {
        if (ppoll(&(struct pollfd){.fd = current.replies, .events = POLLIN}, 1,
                  &(struct timespec){.tv_nsec = POLL_INTERVAL_NS}, NULL) > 0) {
            ssize_t count = read(current.replies, (char *)&reply + received, sizeof reply - received);
            if (count <= 0) return EXITED;
            received += (size_t)count;
            continue;
        }
        /* Ends the last close of a lingering socket, and continues a reader that root has stopped. */
        kill(current.pid, SIGCONT);
        if (is_reader_blocked()) return BLOCKED;
    }
    return ANSWERED;
}

/* Each process gets a new inode for /proc/PID. Inode numbers repeat after 2^32 allocations, hence the time.
 */
static bool is_same_process(const struct abandoned_reader *entry) {
    struct stat now;
    return identify(entry->directory, &now) && now.st_ino == entry->identity.st_ino &&
           memcmp(&now.st_ctim, &entry->identity.st_ctim, sizeof now.st_ctim) == 0;
}

/*
 * Returns whether an abandoned reader still waits for the process in `directory`. One process thus costs at
 * most one reader. Also reaps the other abandoned readers, but only once per second, because there may be
 * thousands.
 */
static bool is_blocking(const char *directory) {
    const bool reaps_all = time(NULL) != reaped_at_s;
    reaped_at_s = time(NULL);
    bool result = false;
    for (struct abandoned_reader **link = &abandoned, *entry; (entry = *link) != NULL;) {
        const bool matches = strcmp(entry->directory, directory) == 0;
        if ((matches || reaps_all) && waitpid(entry->pid, NULL, WNOHANG) != 0) {
            *link = entry->next;
            free(entry);
            continue;
        }
        /* A blocked last close outlasts its process. */
        if (matches && is_same_process(entry)) result = true;
        link = &entry->next;
    }
    return result;
}

/* Returns true if `reply` has the result. Replaces a reader that has exited, but only once. */
static bool run_request(const char *directory, const struct request *request) {
    if (is_blocking(directory)) return false;
    for (int tries = 0; tries < 2 && (current.pid != 0 || start_reader()); tries++) {
        const enum outcome outcome = exchange(request);
        if (outcome == ANSWERED) return true;
        abandon_reader(outcome == BLOCKED ? directory : "");
        if (outcome == BLOCKED) break;
    }
    return false;
}

/* Returns false if the value is no string, or may have been truncated. */
static bool get_string(napi_env environment, napi_value value, char *text, size_t capacity) {
    size_t length;
    return napi_get_value_string_utf8(environment, value, text, capacity, &length) == 0 &&
           length < capacity - 1;
}

/*
 * read(directory, paths, kind, buffer) reads one file or directory, or up to 64 links, of the process that
 * has `directory` in a /proc. Spaces separate the paths. For each path, the buffer receives a 32-bit length
 * or negative errno, followed by that many bytes.
 *
 * Returns true if the buffer has the result. Returns false if this read waits for a lock, if
 * an earlier read for the same process still does, or if no reader could be started. Throws an error for
 * invalid arguments.
 */
static napi_value exported_read(napi_env environment, void *call) {
    napi_value arguments[4], result = NULL;
    size_t count = 4, capacity;
    void *buffer;
    char directory[MAX_DIRECTORY_BYTES];
    struct request request;
    if (napi_get_cb_info(environment, call, &count, arguments, NULL, NULL) != 0 ||
        !get_string(environment, arguments[0], directory, sizeof directory) ||
        !get_string(environment, arguments[1], request.paths, sizeof request.paths) ||
        napi_get_value_uint32(environment, arguments[2], &request.kind) != 0 || request.kind >= KIND_COUNT ||
        napi_get_buffer_info(environment, arguments[3], &buffer, &capacity) != 0 ||
        capacity < MAX_RESULT_BYTES) {
        napi_throw_error(environment, NULL, "invalid arguments for krg-proc-reader");
        return NULL;
    }
    pthread_mutex_lock(&lock);
    const bool is_answered = run_request(directory, &request);
    if (is_answered) memcpy(buffer, reply.result, reply.result_bytes);
    pthread_mutex_unlock(&lock);
    napi_get_boolean(environment, is_answered, &result);
    return result;
}

/* The entry point of a Node-API addon. The module's export is the function itself. */
napi_value napi_register_module_v1(napi_env environment, napi_value exports) {
    napi_create_function(environment, "read", NAPI_AUTO_LENGTH, exported_read, NULL, &exports);
    return exports;
}
