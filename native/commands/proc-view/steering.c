/*
 * Part of krg-proc-view: starts the helpers through which top and htop signal and renice processes
 * (commands/preload/steer.c). The tools run in their own namespaces, and the agent takes no such request from
 * a process in foreign namespaces. A launcher therefore stays outside, and starts a helper whenever the tool
 * asks.
 */
#include "commands/proc-view/view.h"

#include "base/io/passed-descriptor.h"
#include "base/process/daemon.h"
#include "base/process/exec-command.h"
#include "base/system/errors.h"

#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

/* Each request carries the socket on which the new helper talks to the tool. Exits with the tool. */
static _Noreturn void run_launcher(int tool, char *script) {
    char *const command[] = {"node", NO_INSPECTOR_FLAG, script, NULL};
    char byte;
    int socket;
    daemonize(tool); /* neither top nor htop would reap a child, and Ctrl-C must not reach the helpers */
    prctl(PR_SET_NAME, "krg-steer");
    signal(SIGCHLD, SIG_IGN);
    while (poll(&(struct pollfd){.fd = tool, .events = POLLIN}, 1, -1) > 0 &&
           receive_with_fd(tool, &byte, sizeof byte, &socket) == 0 && socket >= 0) {
        if (fork() == 0) {
            if (dup2(socket, 0) == 0 && dup2(socket, 1) == 1 && close(tool) == 0) execvp(command[0], command);
            _exit(127);
        }
        close(socket);
    }
    _exit(0);
}

int start_steering_launcher(char *script) {
    int ends[2];
    pid_t child = socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends) == 0 ? fork() : -1;
    if (child < 0) die(EXIT_REFUSED, "cannot start the helper for signals: %m");
    if (child == 0) run_launcher(ends[1], script);
    waitpid(child, NULL, 0);
    close(ends[1]);
    return ends[0];
}
