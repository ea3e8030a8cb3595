/* krg-parent COMMAND ARGS...: runs a command as its only child and ends as that does. So a program that looks
 * whose child it is, and ends when that changes, finds the same number on every node. */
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
    /* The streams are the command's: their other ends see when it closes them. */
    for (int fd = 0; fd <= 2; fd++)
        if (!isatty(fd)) close(fd);
    proxy_child(child);
}
