/*
 * Lets a process act as a transparent proxy for its child: the process forwards signals to the child, and
 * mirrors the child's job-control stops and exit status. Used by krg-parent and krg-restart.
 */
#include "base/process/child-proxy.h"

#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

static bool is_job_control_stop(int signal_number) {
    return signal_number == SIGTSTP || signal_number == SIGTTIN || signal_number == SIGTTOU;
}

void block_forwarded_signals(void) {
    sigset_t blocked;
    sigfillset(&blocked);
    for (int signal_number = 1; signal_number < NSIG; signal_number++)
        if (is_job_control_stop(signal_number)) sigdelset(&blocked, signal_number);
    signal(SIGCHLD, SIG_DFL); /* an ignored SIGCHLD would discard the child's exit status */
    sigprocmask(SIG_BLOCK, &blocked, NULL);
}

int find_terminal_fd(void) {
    for (int fd = 0; fd <= 2; fd++)
        if (isatty(fd)) return fd;
    return -1;
}

/* A background process that calls tcsetpgrp() is stopped by SIGTTOU unless that signal is blocked. */
void put_in_foreground(pid_t group) {
    sigset_t stop, old_mask;
    sigemptyset(&stop);
    sigaddset(&stop, SIGTTOU);
    sigprocmask(SIG_BLOCK, &stop, &old_mask);
    tcsetpgrp(find_terminal_fd(), group);
    sigprocmask(SIG_SETMASK, &old_mask, NULL);
}

static bool child_has_terminal;

void give_terminal_to(pid_t pid) {
    pid_t group = getpgid(pid);
    int terminal = find_terminal_fd();
    if (terminal < 0 || tcgetpgrp(terminal) != getpgrp() || group == getpgrp() || getsid(pid) != getsid(0))
        return;
    put_in_foreground(group);
    child_has_terminal = true;
}

static void reclaim_terminal(void) {
    if (child_has_terminal) put_in_foreground(getpgrp());
    child_has_terminal = false;
}

/*
 * Core dumps are disabled before the signal is raised, because the dump would show the proxy instead of the
 * child.
 */
_Noreturn void exit_with_wait_status(int status) {
    struct rlimit no_core = {0, 0};
    sigset_t fatal;
    reclaim_terminal();
    if (WIFEXITED(status)) exit(WEXITSTATUS(status));
    setrlimit(RLIMIT_CORE, &no_core);
    signal(WTERMSIG(status), SIG_DFL);
    sigemptyset(&fatal);
    sigaddset(&fatal, WTERMSIG(status));
    raise(WTERMSIG(status));
    sigprocmask(SIG_UNBLOCK, &fatal, NULL);
    exit(128 + WTERMSIG(status));
}

static void continue_child(pid_t pid) {
    pid_t group = getpgid(pid);
    give_terminal_to(pid);
    kill(group > 0 && group != getpgrp() ? -group : pid, SIGCONT);
}

/*
 * Handles the child's state changes as a shell does for a job. A child that stopped because it needs the
 * terminal (SIGTTIN or SIGTTOU) gets the terminal if the proxy is in the foreground. Otherwise the proxy
 * stops itself, so that the parent shell sees a stopped job and can continue the job. A stop by SIGSTOP is
 * not mirrored, because the child could be continued without the proxy's knowledge.
 */
static void check_child(pid_t pid, void (*on_exit_status)(int)) {
    int status;
    for (pid_t changed;
         (changed = waitpid(on_exit_status == NULL ? pid : -1, &status, WNOHANG | WUNTRACED)) > 0;) {
        if (changed != pid) continue;
        if (!WIFSTOPPED(status) && on_exit_status != NULL) on_exit_status(status);
        if (!WIFSTOPPED(status)) exit_with_wait_status(status);
        if (!is_job_control_stop(WSTOPSIG(status))) continue;
        if (WSTOPSIG(status) != SIGTSTP && !child_has_terminal) give_terminal_to(pid);
        else reclaim_terminal();
        if (child_has_terminal) continue_child(pid);
        else raise(SIGSTOP);
    }
}

/*
 * A terminal sends its signals (SI_KERNEL) to the whole process group, so a child in the proxy's group
 * already has the signal.
 */
static bool child_already_received(const siginfo_t *signal_info, pid_t pid) {
    return signal_info->si_code == SI_KERNEL && getpgid(pid) == getpgrp();
}

void proxy_child(pid_t pid) {
    proxy_child_as_reaper(pid, NULL);
}

void proxy_child_as_reaper(pid_t pid, void (*on_exit_status)(int)) {
    sigset_t all;
    sigfillset(&all);
    for (int signal_number = 1; signal_number < NSIG; signal_number++)
        if (is_job_control_stop(signal_number)) sigdelset(&all, signal_number);
    check_child(pid, on_exit_status);
    for (;;) {
        siginfo_t info;
        int signal_number = sigwaitinfo(&all, &info);
        if (signal_number == SIGCHLD) check_child(pid, on_exit_status);
        else if (signal_number == SIGCONT) continue_child(pid);
        else if (signal_number > 0 && !child_already_received(&info, pid)) kill(pid, signal_number);
    }
}
