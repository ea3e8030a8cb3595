/* Keeps a task from passing descriptors to the agent; see agent-sockets.h. */
#include "run-as/agent-sockets.h"

#include "lib/daemon.h"
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/privileges.h"
#include "lib/shared-descriptor.h"
#include "lib/sock-diag.h"
#include "lib/socket-guard.h"
#include "lib/syscall-filter.h"

#include <dirent.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* Returns the number of the process's descriptor for a socket, or -1. */
static int find_descriptor(pid_t pid, uint32_t inode) {
    char path[32], wanted[32];
    int found = -1;
    snprintf(path, sizeof path, "/proc/%d/fd", pid);
    snprintf(wanted, sizeof wanted, "socket:[%u]", inode);
    DIR *directory = opendir(path);
    if (directory == NULL) return -1;
    for (const struct dirent *entry; found < 0 && (entry = readdir(directory)) != NULL;) {
        char target[sizeof wanted] = "";
        if (readlinkat(dirfd(directory), entry->d_name, target, sizeof target - 1) > 0 &&
            strcmp(target, wanted) == 0)
            found = atoi(entry->d_name);
    }
    closedir(directory);
    return found;
}

void disable_fd_passing_to_parent(int socket) {
    struct stat status;
    const uint32_t peer = find_unix_peer(socket);
    if (peer == 0) return;
    const int parent = pidfd_open(getppid()), copy = pidfd_getfd(parent, find_descriptor(getppid(), peer));
    /* The parent may have closed its end, and reused the number. */
    if (fstat(copy, &status) == 0 && status.st_ino == peer) disable_fd_passing(copy);
    close(copy);
    close(parent);
}

/* The guard must deliver the task's last output, even after a signal to the task's group or cgroup. */
_Noreturn static void become_guard(int agent, int task, char **argv) {
    static const struct syscall_rule RULES[] = {ALLOW(recvmsg), ALLOW(sendto), ALLOW(setsockopt),
                                                ALLOW(shutdown)};
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    setsid();
    set_process_title(argv, SOCKET_GUARD_NAME);
    close_all_except(0, (int[]){agent, task}, 2);
    const pid_t pid = fork(); /* so that the task has no unexpected child */
    if (pid != 0) _exit(pid < 0);
    if (!keep_capabilities(0) || !ALLOW_ONLY_SYSCALLS(RULES)) _exit(EXIT_REFUSED);
    run_socket_guard(agent, task);
}

void interpose_socket_guard(int socket, char **argv) {
    int ends[2], status;
    if (!needs_socket_guard(socket)) return;
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0) die(EXIT_REFUSED, "cannot create a socket pair: %m");
    const pid_t pid = fork();
    if (pid == 0) become_guard(socket, ends[0], argv);
    if (pid < 0 || waitpid(pid, &status, 0) != pid || status != 0)
        die(EXIT_REFUSED, "cannot fork a socket guard. Check the cgroup's limit on processes.");
    if (dup2(ends[1], socket) != socket) die(EXIT_REFUSED, "cannot replace descriptor %d: %m", socket);
    close(ends[0]);
    close(ends[1]);
}
