/*
 * Part of krg-exec-watch: runs each redirect (redirect.c) in a thread of its own, because attaching to a
 * process can block, and every execve on the node waits for the main thread.
 */
#include "commands/exec-watch/exec-watch.h"

#include "base/system/clock.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

static const long PTRACE_OPTIONS = PTRACE_O_TRACEEXEC | PTRACE_O_TRACESYSGOOD;
static const long long EXEC_TIMEOUT_MS = 1000;
/* Interrupts a tracer thread's waitpid() when the redirect is overdue. */
static const int TIMEOUT_SIGNAL = SIGUSR1;

static struct tracer {
    struct redirect redirect; /* the PID is 0 if the slot is free */
    int pidfd, event;
    void (*allow_exec)(int event);
    pthread_t thread;
    long long deadline_ms;
    _Atomic bool is_finished;
    char reason[128]; /* why the program stays on this node; empty after a redirect */
} tracers[MAX_PENDING];

/* The tracer threads share no lock and no buffer, because an access to a tracee's memory can block. */
static _Thread_local struct tracer *own_tracer;
static const char *krgrun;
static bool can_attach_before_exec;

static void ignore_signal(int number) {
    (void)number;
}

void init_tracers(const char *krgrun_path) {
    struct utsname name;
    int major = 0, minor = 0;
    if (uname(&name) == 0) sscanf(name.release, "%d.%d", &major, &minor);
    can_attach_before_exec = major > 6 || (major == 6 && minor >= 8);
    krgrun = krgrun_path;
    sigaction(TIMEOUT_SIGNAL, &(struct sigaction){.sa_handler = ignore_signal}, NULL);
}

bool fail_redirect(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(own_tracer->reason, sizeof own_tracer->reason, format, arguments);
    va_end(arguments);
    return false;
}

static bool has_exited(const struct tracer *tracer) {
    return poll(&(struct pollfd){.fd = tracer->pidfd, .events = POLLIN}, 1, 0) != 0;
}

/*
 * Returns 0 or an errno. The process may have been killed during the placement query, and any process may
 * have the PID by now. If such a process gets attached, the kernel detaches the process when this thread
 * exits.
 */
static int attach(const struct tracer *tracer) {
    if (has_exited(tracer)) return ESRCH;
    if (ptrace(PTRACE_SEIZE, tracer->redirect.pid, NULL, (void *)PTRACE_OPTIONS) != 0) return errno;
    return has_exited(tracer) ? ESRCH : 0;
}

/*
 * Attaches to the process and allows its execve. Returns 0, or the errno of the failed attach.
 *
 * Before Linux 6.8, a process that waits for fanotify holds its cred_guard_mutex, which ptrace also needs.
 * The execve is then allowed first. The attach blocks until the kernel releases the mutex, which happens
 * before the kernel maps the new program, so this real-time thread almost always attaches in time for
 * PTRACE_EVENT_EXEC. If the attach is late, PTRACE_INTERRUPT causes the first stop instead, and the program
 * stays on this node.
 */
static int attach_and_allow(const struct tracer *tracer) {
    pid_t pid = tracer->redirect.pid;
    if (!can_attach_before_exec) tracer->allow_exec(tracer->event);
    int error = attach(tracer);
    if (can_attach_before_exec) tracer->allow_exec(tracer->event);
    else if (error == 0) ptrace(PTRACE_INTERRUPT, pid, NULL, NULL);
    return error;
}

static void follow_tracee(struct tracer *tracer) {
    for (enum redirect_result result = REDIRECT_PENDING; result == REDIRECT_PENDING;) {
        int status;
        if (waitpid(tracer->redirect.pid, &status, __WALL) < 0) {
            if (errno != EINTR) return (void)snprintf(tracer->reason, sizeof tracer->reason, "waitpid: %m");
            /* The redirect is overdue, and ptrace can detach only from a stopped process. */
            ptrace(PTRACE_INTERRUPT, tracer->redirect.pid, NULL, NULL);
            continue;
        }
        result = advance_redirect(&tracer->redirect, status, krgrun);
    }
}

static void *run_tracer(void *argument) {
    struct tracer *tracer = own_tracer = argument;
    int error = attach_and_allow(tracer);
    if (error == 0) follow_tracee(tracer);
    else
        snprintf(tracer->reason, sizeof tracer->reason, "cannot trace process %d: %s", tracer->redirect.pid,
                 strerror(error));
    tracer->is_finished = true;
    kill(getpid(), SIGCHLD); /* wakes the main thread, which calls poll_tracers() */
    return NULL;
}

bool start_tracer(const struct pending_exec *exec, void (*allow_exec)(int event)) {
    for (struct tracer *tracer = tracers; tracer < tracers + MAX_PENDING; tracer++) {
        if (tracer->redirect.pid != 0) continue;
        *tracer = (struct tracer){.redirect = {.pid = exec->pid, .is_script = exec->is_script},
                                  .pidfd = exec->pidfd,
                                  .event = exec->event,
                                  .allow_exec = allow_exec,
                                  .deadline_ms = now_ms() + EXEC_TIMEOUT_MS};
        if (pthread_create(&tracer->thread, NULL, run_tracer, tracer) == 0) {
            raise_thread_priority(tracer->thread);
            return true;
        }
        tracer->redirect.pid = 0;
        break;
    }
    send_to_agent(FRAME_EXEC_STAYED,
                  CONTROL(exec_stayed, .pid = exec->pid, .reason = "too many remote execs are in progress"));
    return false;
}

bool cancel_redirect(pid_t pid) {
    for (struct tracer *tracer = tracers; tracer < tracers + MAX_PENDING; tracer++) {
        if (tracer->redirect.pid != pid || tracer->is_finished) continue;
        if (!can_attach_before_exec) tracer->redirect.is_cancelled = true;
        return true;
    }
    return false;
}

bool has_tracers(void) {
    for (size_t i = 0; i < MAX_PENDING; i++)
        if (tracers[i].redirect.pid != 0) return true;
    return false;
}

void poll_tracers(void) {
    for (struct tracer *tracer = tracers; tracer < tracers + MAX_PENDING; tracer++) {
        if (tracer->redirect.pid == 0) continue;
        if (!tracer->is_finished) {
            if (now_ms() > tracer->deadline_ms) pthread_kill(tracer->thread, TIMEOUT_SIGNAL);
            continue;
        }
        pthread_join(tracer->thread, NULL);
        close(tracer->pidfd);
        if (*tracer->reason != '\0')
            send_to_agent(FRAME_EXEC_STAYED,
                          CONTROL(exec_stayed, .pid = tracer->redirect.pid, .reason = tracer->reason));
        tracer->redirect.pid = 0;
    }
}
