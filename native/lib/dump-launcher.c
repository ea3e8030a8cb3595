/* Starts the dumps of a tainted tree inside a Landlock domain. See dump-launcher.h. */
#include "lib/dump-launcher.h"

#include "lib/confine-guest.h"
#include "lib/criu-worker.h"
#include "lib/daemon.h"
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/passed-descriptor.h"
#include "lib/privileges.h"
#include "lib/root-socket.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/*
 * A request consists of the copy's descriptors in ascending order, starting with the standard streams. Each
 * comes with the umask. A launcher outlives an upgrade of krg, so the list must not change.
 */
enum { PROGRAM_FD = 3, ARGUMENTS_FD, ENVIRONMENT_FD, STATUS_FD, NAMESPACE_FDS };
enum { FD_COUNT = NAMESPACE_FDS + SANDBOX_NS_COUNT };
/* The launcher of a discarded shim holds the address until that shim has exited. */
enum { BIND_ATTEMPTS = 2000, BIND_RETRY_MS = 1 };

static const char COPY_VARIABLE[] = "KRG_IN_DOMAIN";

/* Reads a file in the format of /proc/PID/cmdline, or exits. */
static char **read_strings(int fd) {
    FILE *file = fdopen(fd, "r");
    char **strings = NULL;
    for (size_t count = 0;; count++) {
        strings = reallocarray(strings, count + 1, sizeof *strings);
        if (file == NULL || strings == NULL) _exit(EXIT_REFUSED);
        strings[count] = NULL;
        if (getdelim(&strings[count], &(size_t){0}, '\0', file) > 0) continue;
        if (!feof(file)) _exit(EXIT_REFUSED);
        strings[count] = NULL;
        return strings;
    }
}

_Noreturn static void exec_copy(int connection) {
    mode_t mask;
    connection = fcntl(connection, F_DUPFD_CLOEXEC, FD_COUNT);
    close_all_except(0, &connection, 1);
    for (int expected = 0, fd; expected < FD_COUNT; expected++) {
        poll(&(struct pollfd){.fd = connection, .events = POLLIN}, 1, -1);
        if (receive_with_fd(connection, &mask, sizeof mask, &fd) != 0 || fd != expected) _exit(EXIT_REFUSED);
        if (fd < PROGRAM_FD || fd >= STATUS_FD) fcntl(fd, F_SETFD, 0);
    }
    umask(mask);
    setsid();
    reset_signals();
    environ = read_strings(ENVIRONMENT_FD);
    if (setenv(COPY_VARIABLE, "1", 1) == 0) fexecve(PROGRAM_FD, read_strings(ARGUMENTS_FD), environ);
    _exit(EXIT_REFUSED);
}

_Noreturn static void run_launcher(int listener, int shim_pidfd) {
    struct pollfd pollfds[] = {{.fd = listener, .events = POLLIN}, {.fd = shim_pidfd, .events = POLLIN}};
    signal(SIGCHLD, SIG_IGN);
    while (poll(pollfds, 2, -1) < 0 || pollfds[1].revents == 0) {
        const int connection = accept_root_sender(listener);
        if (connection < 0) continue;
        if (fork() == 0) exec_copy(connection);
        close(connection);
    }
    _exit(0);
}

/* Forks a second time, because CRIU treats every child as a process of the restore. Exits with 0 or errno. */
_Noreturn static void fork_launcher(const char *address, int network, pid_t shim) {
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL); /* a shutdown's SIGTERM must not keep the tree from leaving */
    prctl(PR_SET_NAME, "krg-dump-launch");
    int shim_pidfd = pidfd_open(shim), listener;
    if (shim_pidfd < 0 || prctl(PR_SET_DUMPABLE, 0) != 0 || setns(network, CLONE_NEWNET) != 0) _exit(errno);
    detach_daemon(&shim_pidfd, 1);
    for (int attempt = 0; (listener = listen_abstract(address)) < 0; attempt++) {
        if (errno != EADDRINUSE || attempt == BIND_ATTEMPTS) _exit(errno);
        poll(NULL, 0, BIND_RETRY_MS);
    }
    const pid_t launcher = fork();
    if (launcher == 0) run_launcher(listener, shim_pidfd);
    _exit(launcher < 0 ? errno : 0);
}

static bool start_launcher(const char *address, int network, pid_t shim) {
    int status;
    const pid_t helper = fork();
    if (helper == 0) fork_launcher(address, network, shim);
    if (helper < 0 || waitpid(helper, &status, 0) < 0) return false;
    errno = WIFEXITED(status) ? WEXITSTATUS(status) : EINTR;
    return status == 0;
}

const char *enter_domain_with_launcher(const char *address, const char *sandbox_holder, pid_t shim) {
    const int root = open_holder_file(sandbox_holder, "root", O_PATH);
    const int network = open_holder_file(sandbox_holder, "ns/net", O_RDONLY);
    if (root < 0 || network < 0) return "cannot find the sandbox";
    if (!enter_landlock_domain(root))
        return "cannot confine a process that has run on an untrusted node: Landlock must be enabled (boot option lsm=)";
    if (!start_launcher(address, network, shim)) return "cannot start krg-dump-launch";
    /* The nested domain keeps the tree from a CRIU that has not entered the sandbox yet. */
    return enter_landlock_domain(root) ? NULL : "cannot create the tree's Landlock domain";
}

int run_copy_in_domain(const char *address, const char *sandbox_holder) {
    int fds[FD_COUNT] = {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}, status_pipe[2];
    const mode_t mask = umask(0);
    unsigned char status;
    if (pipe(status_pipe) != 0 || !open_sandbox_namespaces(sandbox_holder, fds + NAMESPACE_FDS) ||
        setns(fds[NAMESPACE_FDS + SANDBOX_NS_NET], CLONE_NEWNET) != 0)
        return -1;
    fds[PROGRAM_FD] = open("/proc/self/exe", O_PATH);
    fds[ARGUMENTS_FD] = open("/proc/self/cmdline", O_RDONLY);
    fds[ENVIRONMENT_FD] = open("/proc/self/environ", O_RDONLY);
    fds[STATUS_FD] = status_pipe[1];
    const int launcher = connect_to_root(address);
    if (launcher < 0) return -1;
    for (int i = 0; i < FD_COUNT; i++)
        if (fds[i] < 0 || send_once_accepted(launcher, &mask, sizeof mask, fds[i]) != 0) return -1;
    close_all_except(0, status_pipe, 1);
    if (!keep_capabilities(0)) return EXIT_REFUSED;
    /* On some kernels, a read that blocks triggers the signal of attach_to_original(). */
    while (poll(&(struct pollfd){.fd = status_pipe[0], .events = POLLIN}, 1, -1) < 0) continue;
    return read(status_pipe[0], &status, 1) == 1 ? status : EXIT_REFUSED;
}

const int *attach_to_original(void) {
    static int namespace_fds[SANDBOX_NS_COUNT];
    if (getenv(COPY_VARIABLE) == NULL) return NULL;
    prctl(PR_SET_NAME, program_name); /* older kernels name the process after PROGRAM_FD */
    /* The kernel sends the signal when the pipe loses its reader. */
    if (fcntl(STATUS_FD, F_SETOWN, getpid()) != 0 || fcntl(STATUS_FD, F_SETSIG, SIGKILL) != 0 ||
        fcntl(STATUS_FD, F_SETFL, O_ASYNC) != 0 || poll(&(struct pollfd){.fd = STATUS_FD}, 1, 0) != 0)
        _exit(EXIT_REFUSED);
    for (int i = 0; i < SANDBOX_NS_COUNT; i++) namespace_fds[i] = NAMESPACE_FDS + i;
    return namespace_fds;
}

void report_to_original(int exit_status) {
    write(STATUS_FD, &(unsigned char){(unsigned char)exit_status}, 1);
}
