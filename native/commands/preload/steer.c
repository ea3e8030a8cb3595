/*
 * krgtop preloads krg-steer.so into top and htop, which then show the processes of the whole cluster. The
 * library makes their kill(2), setpriority(2) and getpriority(2) calls apply to cluster-wide PIDs instead of
 * this node's PIDs.
 *
 * Requests go to a helper process (cli/standalone/processes/steer.ts), which calls the agent (krgd). The
 * helper starts on first use and runs with the credentials of the user, outside the tool's namespaces
 * (commands/proc-view/steering.c).
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))
EXPORTED int kill(pid_t pid, int signal_number);
EXPORTED int setpriority(__priority_which_t which, id_t target, int priority);
EXPORTED int getpriority(__priority_which_t which, id_t target);

static const int RESPONSE_TIMEOUT_MS = 15000; /* the helper times out after 12 s and reports the reason */
/*
 * Replaces atoi(). The headers of glibc 2.38 turn that call into __isoc23_strtol(), and a library built on
 * Ubuntu 24.04 would then fail to load on older distributions.
 */
static int parse_decimal(const char *text) {
    int value = 0, sign = *text == '-' ? -1 : 1;
    for (text += sign < 0; *text >= '0' && *text <= '9'; text++) value = value * 10 + (*text - '0');
    return sign * value;
}

/* The getpriority system call returns 20 minus the nice value, so that the result is never negative. */
static const int NICE_OFFSET = 20;

static int helper_fd = -1;   /* socket to the helper; -1: not started */
static int launcher_fd = -1; /* socket to the process that starts helpers */
/*
 * The process that was reniced last, for which getpriority() returns the remembered value. The cluster's
 * /proc lags behind, and htop accepts a change only if it can read the new value immediately.
 */
static id_t reniced_pid;
static int reniced_priority; /* new nice value of reniced_pid */

/*
 * Reads the settings and restores the original environment, so that programs started by top or htop do not
 * load this library.
 */
__attribute__((constructor)) static void read_environment(void) {
    const char *launcher = getenv("KRG_STEER");
    const char *previous_preload = getenv("KRG_STEER_PRELOAD");
    if (launcher != NULL) launcher_fd = parse_decimal(launcher);
    syscall(SYS_fcntl, launcher_fd, F_SETFD, FD_CLOEXEC);
    if (previous_preload == NULL) unsetenv("LD_PRELOAD");
    else setenv("LD_PRELOAD", previous_preload, 1);
    unsetenv("KRG_STEER_PRELOAD");
    unsetenv("KRG_STEER");
}

/* Passes one end of a new socket pair to the launcher. The helper exits at the end of its input. */
static bool start_helper(void) {
    int pair[2];
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof *pair)] = {0};
    struct iovec byte = {"", 1};
    struct msghdr message = {
        .msg_iov = &byte, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
    if (helper_fd >= 0) return true;
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) return false;
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    *header = (struct cmsghdr){
        .cmsg_len = CMSG_LEN(sizeof *pair), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(header), &pair[1], sizeof *pair);
    const bool is_sent = sendmsg(launcher_fd, &message, MSG_NOSIGNAL) == 1;
    close(pair[1]);
    helper_fd = pair[0];
    return is_sent;
}

/* Reads one line from the helper. Returns false on a timeout or an error. */
static bool receive_line(char *line, size_t size) {
    for (size_t length = 0; length + 1 < size; length++) {
        struct pollfd poll_entry = {.fd = helper_fd, .events = POLLIN};
        int ready;
        while ((ready = poll(&poll_entry, 1, RESPONSE_TIMEOUT_MS)) < 0 && errno == EINTR) continue;
        if (ready <= 0 || recv(helper_fd, line + length, 1, 0) != 1) return false;
        if (line[length] != '\n') continue;
        line[length] = '\0';
        return true;
    }
    return false;
}

/*
 * Sends one request to the helper and waits for the result. Returns 0, or -1 with errno, like the system
 * call.
 */
static int call_helper(const char *verb, int pid, int value) {
    char line[64], response[16];
    int length = snprintf(line, sizeof line, "%s %d %d\n", verb, pid, value);
    if (!start_helper() || send(helper_fd, line, (size_t)length, MSG_NOSIGNAL) != length ||
        !receive_line(response, sizeof response)) {
        if (helper_fd >= 0) close(helper_fd); /* a late response must not be taken for the next one */
        helper_fd = -1;
        errno = EHOSTUNREACH;
        return -1;
    }
    errno = parse_decimal(response);
    return errno == 0 ? 0 : -1;
}

static bool is_cluster_pid(long pid) {
    return pid > 0 && pid != getpid();
}

int kill(pid_t pid, int signal_number) {
    return is_cluster_pid(pid) ? call_helper("kill", pid, signal_number)
                               : (int)syscall(SYS_kill, pid, signal_number);
}

int setpriority(__priority_which_t which, id_t target, int priority) {
    if (which != PRIO_PROCESS || !is_cluster_pid((long)target))
        return (int)syscall(SYS_setpriority, which, target, priority);
    if (call_helper("renice", (int)target, priority) != 0) return -1;
    reniced_pid = target;
    reniced_priority = priority;
    return 0;
}

/* Returns the nice value, field 19 of /proc/PID/stat. Under krgtop, /proc is the cluster-wide view. */
static int read_stat_nice(id_t pid) {
    char path[64], line[1024];
    snprintf(path, sizeof path, "/proc/%u/stat", pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t length = fd < 0 ? -1 : read(fd, line, sizeof line - 1);
    if (fd >= 0) close(fd);
    line[length > 0 ? length : 0] = '\0';
    const char *at = strrchr(line, ')');
    for (int field = 2; at != NULL && field < 19; field++) at = strchr(at + 1, ' ');
    errno = at == NULL ? ESRCH : 0;
    return at == NULL ? -1 : parse_decimal(at + 1);
}

int getpriority(__priority_which_t which, id_t target) {
    if (which == PRIO_PROCESS && is_cluster_pid((long)target)) {
        errno = 0;
        return target == reniced_pid ? reniced_priority : read_stat_nice(target);
    }
    long raw = syscall(SYS_getpriority, which, target);
    return raw < 0 ? -1 : NICE_OFFSET - (int)raw;
}
