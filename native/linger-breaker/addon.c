/*
 * krg-linger-breaker.node is a Node.js addon that keeps a lingering socket from blocking the agent.
 *
 * A user can pass a TCP socket with SO_LINGER and unsent data over any Unix connection to the agent. The
 * agent's read(2) or close(2) discards the socket, and the kernel then waits for as long as the user has
 * chosen. Only Linux 6.16 and later let a receiver refuse descriptors.
 *
 * The agent can also make the last close of a socket that nobody has passed to it. Any access to /proc/PID/fd
 * or fdinfo holds the file for a moment, during which the process can close its descriptor. Before Linux 6.9,
 * a write to a Unix socket can collect the unreachable sockets of all users.
 *
 * Any signal ends that wait. This addon therefore polls the agent's threads, and sends a signal to a thread
 * that sleeps in such a call. All of the agent's connections are nonblocking, so these calls rarely sleep for
 * another reason, and are then restarted.
 */
#include "lib/node-api.h"

#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/*
 * After a signal, the interval starts at the minimum and grows by a quarter with each poll. A new wait
 * therefore lasts at most about a quarter of the time since the previous wait.
 */
static const useconds_t MIN_INTERVAL_US = 100, MAX_INTERVAL_US = 1000000;
static const unsigned OTHERS_INTERVAL_S = 2;

/* The calls that can drop the last reference to a user's file. */
static const long CALLS[] = {SYS_read,       SYS_pread64, SYS_recvmsg,  SYS_close,
                             SYS_write,      SYS_writev,  SYS_sendmsg,  SYS_getdents64,
                             SYS_newfstatat, SYS_statx,   SYS_readlink, SYS_openat};

/* A thread's files in /proc. */
struct thread_files {
    int syscall, stat;
};

static pid_t main_thread;
static struct thread_files main_files;

static void ignore_signal(int number) {
    (void)number;
}

static int open_thread_file(pid_t thread, const char *name) {
    char path[64];
    snprintf(path, sizeof path, "/proc/self/task/%d/%s", thread, name);
    return open(path, O_RDONLY | O_CLOEXEC);
}

static struct thread_files open_thread_files(pid_t thread) {
    return (struct thread_files){open_thread_file(thread, "syscall"), open_thread_file(thread, "stat")};
}

static bool may_be_lingering(struct thread_files files) {
    char call[16] = "", stat[64] = "", *end;
    if (pread(files.syscall, call, sizeof call - 1, 0) <= 0) return false;
    const long number = strtol(call, &end, 10);
    if (end == call) return false; /* the text can also be "running" */
    for (size_t i = 0; i < sizeof CALLS / sizeof *CALLS; i++)
        if (CALLS[i] == number)
            return pread(files.stat, stat, sizeof stat - 1, 0) > 0 && strstr(stat, ") S ") != NULL;
    return false;
}

static _Noreturn void *watch_main_thread(void *unused) {
    (void)unused;
    for (useconds_t interval_us = MAX_INTERVAL_US;; usleep(interval_us)) {
        const bool is_lingering = may_be_lingering(main_files);
        if (is_lingering) tgkill(main_thread, main_thread, SIGURG);
        interval_us = is_lingering ? MIN_INTERVAL_US : interval_us + interval_us / 4;
        if (interval_us > MAX_INTERVAL_US) interval_us = MAX_INTERVAL_US;
    }
}

static void interrupt_other_threads(void) {
    DIR *threads = opendir("/proc/self/task");
    if (threads == NULL) return;
    for (const struct dirent *entry; (entry = readdir(threads)) != NULL;) {
        const pid_t thread = atoi(entry->d_name);
        if (thread == 0 || thread == main_thread) continue;
        const struct thread_files files = open_thread_files(thread);
        if (may_be_lingering(files)) tgkill(main_thread, thread, SIGURG);
        close(files.syscall);
        close(files.stat);
    }
    closedir(threads);
}

/*
 * Watches the thread pool and the workers. This work has its own thread, because a user can lock the
 * directory of the threads, and its own descriptor table, so that the agent's count stays exact.
 */
static _Noreturn void *watch_other_threads(void *unused) {
    (void)unused;
    syscall(SYS_close_range, 0, ~0U, CLOSE_RANGE_UNSHARE);
    for (;; sleep(OTHERS_INTERVAL_S)) interrupt_other_threads();
}

/* The entry point of a Node-API addon. Starts the threads, and throws an error if that fails. */
napi_value napi_register_module_v1(napi_env environment, napi_value exports) {
    pthread_t thread;
    sigset_t all, previous;
    main_thread = getpid();
    main_files = open_thread_files(main_thread);
    sigaction(SIGURG, &(struct sigaction){.sa_handler = ignore_signal, .sa_flags = SA_RESTART}, NULL);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    if (main_files.syscall < 0 || main_files.stat < 0 ||
        pthread_create(&thread, NULL, watch_main_thread, NULL) != 0 ||
        pthread_create(&thread, NULL, watch_other_threads, NULL) != 0)
        napi_throw_error(environment, NULL, "cannot start the thread that interrupts lingering sockets");
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    return exports;
}
