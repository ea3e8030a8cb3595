/*
 * krg-nsenter PID@START_TICKS/0 COMMAND [ARGS...]: runs a command in the PID and mount namespaces of a
 * process, and terminates with the command's exit code or signal. nsenter(1) does the same but starts more
 * slowly, because it loads libraries and locales first, and every remote launch and migration would wait for
 * that. The start time is verified, because a user who took over the PID would choose the files that root
 * executes.
 */
#include "base/process/exec-command.h"
#include "base/process/process-handle.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static int open_namespace(const struct process_handle *process, const char *path) {
    int fd = openat(process->directory, path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) die(EXIT_REFUSED, "cannot open /proc/%d/%s: %m", process->ref.pid, path);
    return fd;
}

int main(int argc, char **argv) {
    struct process_ref ref;
    struct process_handle process;
    int status;
    program_name = "krg-nsenter";
    if (argc < 3 || !parse_process_ref((pid_t)strtol(argv[1], NULL, 10), argv[1], &ref))
        die(EXIT_USAGE, "usage: krg-nsenter PID@START_TICKS/0 COMMAND ARGS...");
    if (!open_process(&process, ref))
        die(EXIT_REFUSED, "cannot enter the namespaces of process %d: %m. If that was krg-init, restart krgd",
            ref.pid);
    int pid_namespace = open_namespace(&process, "ns/pid"),
        mount_namespace = open_namespace(&process, "ns/mnt");
    close_process(&process);
    if (setns(pid_namespace, CLONE_NEWPID) != 0 || setns(mount_namespace, CLONE_NEWNS) != 0)
        die(EXIT_REFUSED, "cannot enter the namespaces of process %d: %m", ref.pid);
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
