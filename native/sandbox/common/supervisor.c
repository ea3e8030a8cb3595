/*
 * Crash recovery for both ends of krg-homefs. The process splits into a supervisor and a worker, and the
 * supervisor starts a new worker whenever the worker is killed. All of these processes share one descriptor
 * table and the memory from allocate_shared(), so a new worker inherits open files and state.
 */
#include "sandbox/common/supervisor.h"

#include "base/files/text-files.h"
#include "base/system/errors.h"

#include <errno.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* Keeps a worker that fails immediately from causing a busy loop. */
static const int RESTART_DELAY_MS = 10;

enum { EXIT_RESET = 100, MAX_REGIONS = 16 };

static struct region {
    void *memory;
    size_t size;
} regions[MAX_REGIONS]; /* the shared memory that reset_worker() clears */
static size_t region_count;

static void clear_memory(void) {
    for (const struct region *at = regions; at < regions + region_count; at++)
        if (madvise(at->memory, at->size, MADV_REMOVE) != 0) memset(at->memory, 0, at->size);
}

void reset_worker(void) {
    _exit(EXIT_RESET);
}

/*
 * Whether the worker was killed but cannot be reaped, because one of its threads is blocked in the kernel on
 * a FUSE request that only the next worker can answer.
 */
static bool is_stuck(pid_t worker) {
    char path[32], text[512];
    snprintf(path, sizeof path, "/proc/%d/stat", worker);
    return read_text(path, text, sizeof text) > 0 && strstr(text, ") Z ") != NULL;
}

/* Waits until the worker exits or is stuck. Returns a status in the format of waitpid(2). */
static int await_worker_exit(pid_t worker, const sigset_t *child) {
    static const struct timespec POLL_INTERVAL = {.tv_sec = 1};
    int status = SIGKILL;
    for (int stuck = 0; stuck < 2 && waitpid(worker, &status, WNOHANG) == 0;) {
        if (sigtimedwait(child, NULL, &POLL_INTERVAL) < 0 && errno == EAGAIN)
            stuck = is_stuck(worker) ? stuck + 1 : 0;
    }
    return status;
}

bool supervise_worker(void) {
    sigset_t child;
    sigemptyset(&child);
    sigaddset(&child, SIGCHLD);
    sigprocmask(SIG_BLOCK, &child, NULL);
    for (bool is_restart = false;; is_restart = true) {
        /* Like fork(2), but parent and child share one descriptor table. */
        pid_t worker = (pid_t)syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0);
        if (worker == 0) return is_restart;
        int status = worker > 0 ? await_worker_exit(worker, &child) : SIGKILL;
        if (WIFEXITED(status) && WEXITSTATUS(status) != EXIT_RESET) _exit(WEXITSTATUS(status));
        if (WIFEXITED(status)) clear_memory();
        poll(NULL, 0, RESTART_DELAY_MS);
    }
}

void *allocate_shared(size_t size, bool survives_reset) {
    void *memory =
        mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (memory == MAP_FAILED || region_count == MAX_REGIONS) die(EXIT_REFUSED, "out of memory");
    if (!survives_reset) regions[region_count++] = (struct region){memory, size};
    return memory;
}
