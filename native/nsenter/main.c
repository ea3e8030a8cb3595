/*
 * krg-nsenter PID COMMAND [ARGS...]: runs a command in the PID and mount namespaces of a process, and
 * terminates with the command's exit code or signal. nsenter(1) does the same but starts more slowly,
 * because it loads libraries and locales first, and every remote launch and migration would wait for that.
 */
#include "lib/errors.h"
#include "lib/exec-command.h"
#include "lib/text-files.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

static int open_namespace(long pid, const char *name) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%ld/ns/%s", pid, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) die(EXIT_REFUSED, "cannot open %s: %m", path);
    return fd;
}

int main(int argc, char **argv) {
    long pid;
    int status;
    program_name = "krg-nsenter";
    if (argc < 3 || !parse_number(argv[1], 1, 4194304, &pid))
        die(EXIT_USAGE, "usage: krg-nsenter PID COMMAND ARGS...");
    int pid_namespace = open_namespace(pid, "pid"),
        mount_namespace = open_namespace(pid, "mnt"); /* open both before setns changes /proc */
    if (setns(pid_namespace, CLONE_NEWPID) != 0 || setns(mount_namespace, CLONE_NEWNS) != 0)
        die(EXIT_REFUSED, "cannot enter the namespaces of process %ld: %m", pid);
    pid_t child = fork(); /* the new PID namespace applies only to children */
    if (child < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (child == 0) exec_or_die(argv + 2);
    while (waitpid(child, &status, 0) < 0)
        if (errno != EINTR) return EXIT_REFUSED;
    if (WIFSIGNALED(status)) {
        signal(WTERMSIG(status), SIG_DFL);
        raise(WTERMSIG(status));
    }
    return WEXITSTATUS(status);
}
