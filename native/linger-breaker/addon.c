/*
 * krg-linger-breaker.node is a Node.js addon that keeps a lingering socket from blocking the agent.
 *
 * A user can pass a TCP socket with SO_LINGER and unsent data over any Unix connection to the agent. The
 * agent's read(2) or close(2) discards the socket, and the kernel then waits for as long as the user has
 * chosen. Only Linux 6.16 and later let a receiver refuse descriptors.
 *
 * Any signal ends that wait. A thread of this addon therefore polls the main thread, and sends a signal if
 * the main thread sleeps in such a call. All of the agent's connections are nonblocking, so these calls
 * rarely sleep for another reason, and are then restarted.
 */
#include "lib/node-api.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/*
 * After a signal, the interval starts at the minimum and grows by a quarter with each poll. A new wait
 * therefore lasts at most about a quarter of the time since the previous wait.
 */
static const useconds_t MIN_INTERVAL_US = 100, MAX_INTERVAL_US = 1000000;

static pid_t main_thread;
static int syscall_file, stat_file; /* the main thread's files in /proc */

static void ignore_signal(int number) {
    (void)number;
}

static bool may_be_lingering(void) {
    char call[16] = "", stat[64] = "", *end;
    if (pread(syscall_file, call, sizeof call - 1, 0) <= 0) return false;
    const long number = strtol(call, &end, 10); /* the text can also be "running" */
    if (end == call || (number != SYS_read && number != SYS_recvmsg && number != SYS_close)) return false;
    return pread(stat_file, stat, sizeof stat - 1, 0) > 0 && strstr(stat, ") S ") != NULL;
}

static _Noreturn void *watch_main_thread(void *unused) {
    (void)unused;
    for (useconds_t interval_us = MAX_INTERVAL_US;; usleep(interval_us)) {
        const bool is_lingering = may_be_lingering();
        if (is_lingering) tgkill(main_thread, main_thread, SIGURG);
        interval_us = is_lingering ? MIN_INTERVAL_US : interval_us + interval_us / 4;
        if (interval_us > MAX_INTERVAL_US) interval_us = MAX_INTERVAL_US;
    }
}

/* The entry point of a Node-API addon. Starts the thread, and throws an error if that fails. */
napi_value napi_register_module_v1(napi_env environment, napi_value exports) {
    pthread_t thread;
    sigset_t all, previous;
    main_thread = getpid();
    syscall_file = open("/proc/self/syscall", O_RDONLY | O_CLOEXEC);
    stat_file = open("/proc/self/stat", O_RDONLY | O_CLOEXEC);
    sigaction(SIGURG, &(struct sigaction){.sa_handler = ignore_signal, .sa_flags = SA_RESTART}, NULL);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    if (syscall_file < 0 || stat_file < 0 || pthread_create(&thread, NULL, watch_main_thread, NULL) != 0)
        napi_throw_error(environment, NULL, "cannot start the thread that interrupts lingering sockets");
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    return exports;
}
