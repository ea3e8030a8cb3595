/*
 * krg-parent COMMAND ARGS...: runs a command as its only child, forwards signals, and terminates with the
 * child's exit code or signal. The command then sees the same parent PID on every node to which it migrates.
 * krgsh needs this for programs that exit when their parent PID changes, such as GNU parallel's wrapper.
 */
#include "lib/child-proxy.h"
#include "lib/errors.h"

#include <errno.h>
#include <signal.h>
#include <unistd.h>

int main(int argc, char **argv) {
    sigset_t old_mask;
    program_name = "krg-parent";
    if (argc < 2) die(EXIT_USAGE, "usage: krg-parent COMMAND ARGS...");
    sigprocmask(SIG_SETMASK, NULL, &old_mask);
    block_forwarded_signals();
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
    proxy_child(child);
}
