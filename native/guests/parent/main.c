/*
 * krg-parent COMMAND ARGS...: runs a remote shell's command as its child, forwards signals, and terminates
 * with the child's exit code or signal.
 *
 * ssh forwards no signals, so a command survives a terminated ssh and cleans up, as GNU parallel's wrapper
 * does. krgsh forwards the signal, which kills such a command. This program therefore hangs up what the
 * command has left in the session.
 */
#include "base/process/child-proxy.h"
#include "base/system/errors.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

/* This process's own group also contains the caller of krgsh if the command runs on the caller's node. */
static void hang_up(pid_t orphan) {
    const pid_t group = getpgid(orphan), target = group == getpgrp() ? orphan : -group;
    if (group <= 1 || getsid(orphan) != getsid(0)) return;
    kill(target, SIGHUP);
    kill(target, SIGCONT);
}

static void hang_up_orphans(int status) {
    char path[64];
    const int number = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    if (number != SIGHUP && number != SIGINT && number != SIGQUIT && number != SIGTERM) return;
    snprintf(path, sizeof path, "/proc/self/task/%d/children", getpid());
    FILE *children = fopen(path, "re");
    if (children == NULL) return;
    for (pid_t orphan; fscanf(children, "%d", &orphan) == 1;) hang_up(orphan);
    fclose(children);
}

int main(int argc, char **argv) {
    sigset_t old_mask;
    program_name = "krg-parent";
    if (argc < 2) die(EXIT_USAGE, "usage: krg-parent COMMAND ARGS...");
    sigprocmask(SIG_SETMASK, NULL, &old_mask);
    block_forwarded_signals();
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    pid_t child = fork();
    if (child < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (child == 0) {
        sigprocmask(SIG_SETMASK, &old_mask, NULL);
        execvp(argv[1], argv + 1);
        die(errno == ENOENT ? 127 : 126, "cannot execute %s: %m", argv[1]);
    }
    /*
     * Close this process's copies of the standard streams, except terminals, so that the other ends notice
     * when the command closes the streams.
     */
    for (int fd = 0; fd <= 2; fd++)
        if (!isatty(fd)) close(fd);
    proxy_child_as_reaper(child, hang_up_orphans);
}
