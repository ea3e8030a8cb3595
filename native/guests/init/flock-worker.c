/* Decides the guests' flock(2) calls, in a child of krg-init. See flock-worker.h. */
#include "guests/init/flock-worker.h"

#include "base/files/text-files.h"
#include "base/privileges/privileges.h"
#include "base/process/daemon.h"
#include "sandbox/homefs/common/protocol.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

/* While MAX_WAITERS calls wait for homefs, the tree's further calls stay in the socket. */
enum { MAX_WAITERS = 16, SOCKET_BYTES_PER_REQUEST = 2048, STOP_POLL_INTERVAL_MS = 200 };

/* A child that waits for homefs with the user's credentials, because FUSE admits no other process. */
static struct waiter {
    pid_t pid;
    int pidfd;
    struct flock_request request;
} waiters[MAX_WAITERS];
static int waiter_count, init_socket;

static void reply(struct flock_request request, int result) {
    /* Continuing a call would override a SECCOMP_RET_TRACE of the program's own filter. */
    request.result = request.concerns_root && result == PERFORM_LOCALLY ? WRONG_NODE : result;
    send(init_socket, &request, sizeof request, MSG_NOSIGNAL);
}

/* Reads the thread's real user and group. FUSE checks no supplementary groups. */
static bool read_thread_user(pid_t tid, struct user *user) {
    char path[40], text[1024]; /* the IDs precede the list of groups */
    snprintf(path, sizeof path, "/proc/%d/status", tid);
    if (read_text(path, text, sizeof text) <= 0) return false;
    const char *users = strstr(text, "\nUid:"), *groups = strstr(text, "\nGid:");
    return users != NULL && groups != NULL && sscanf(users, "\nUid: %u", &user->uid) == 1 &&
           sscanf(groups, "\nGid: %u", &user->gid) == 1;
}

/* Exits with 0 if the directory is not one of homefs, and otherwise with the errno value for the call. */
_Noreturn static void run_waiter(pid_t tid, int directory) {
    static struct user user;
    char path[40], name[64];
    close_all_except(0, &directory, 1);
    if (!read_thread_user(tid, &user) || !switch_credentials(&user, 0)) _exit(ENOLCK);
    snprintf(path, sizeof path, "/proc/self/fd/%d", directory);
    snprintf(name, sizeof name, REPORTED_LOCK_PREFIX "%d", tid);
    /* Other FUSE file systems lack the attribute, or deny the access. */
    if (getxattr(path, name, NULL, 0) >= 0 || errno == ENODATA || errno == EOPNOTSUPP || errno == EACCES)
        _exit(0);
    _exit(errno == WRONG_NODE ? WRONG_NODE : ENOLCK);
}

static void start_waiter(struct flock_request request, int directory) {
    const pid_t pid = fork();
    if (pid == 0) run_waiter(request.tid, directory);
    const int pidfd = pid < 0 ? -1 : (int)syscall(SYS_pidfd_open, pid, 0);
    /* Without a pidfd, the waiter could not be reaped. The exit of the worker fails all pending calls. */
    if (pid > 0 && pidfd < 0) _exit(1);
    if (pid < 0) reply(request, ENOLCK);
    else waiters[waiter_count++] = (struct waiter){pid, pidfd, request};
}

/* The user can kill a waiter, which must not grant the lock. */
static void finish_waiter(struct waiter *waiter) {
    int status;
    const bool has_exited = waitpid(waiter->pid, &status, 0) > 0 && WIFEXITED(status);
    reply(waiter->request, has_exited ? WEXITSTATUS(status) ?: PERFORM_LOCALLY : ENOLCK);
    close(waiter->pidfd);
    *waiter = waiters[--waiter_count];
}

/*
 * Neither open(2) with O_PATH nor root's fstatfs(2) sends a request to homefs. If the caller has been killed,
 * `tid` can name another thread. The kernel then ignores the result, and homefs acts only on a thread that is
 * itself inside such a call.
 */
static void handle_request(struct flock_request request) {
    char path[64];
    struct statfs file_system;
    if (request.concerns_root) snprintf(path, sizeof path, "/proc/%d/root", request.tid);
    else snprintf(path, sizeof path, "/proc/%d/fd/%d", request.tid, request.fd);
    const int directory = open(path, O_PATH | O_DIRECTORY);
    if (directory < 0) return reply(request, errno == ENOMEM || errno == ENFILE ? ENOLCK : PERFORM_LOCALLY);
    if (fstatfs(directory, &file_system) == 0 && file_system.f_type == FUSE_SUPER_MAGIC)
        start_waiter(request, directory);
    else reply(request, PERFORM_LOCALLY);
    close(directory);
}

/* The user can also stop a waiter. Its call would never end, and the calling thread could not be frozen. */
static void kill_stopped_waiters(void) {
    for (int i = 0; i < waiter_count; i++) {
        siginfo_t info = {0};
        if (waitid(P_PID, (id_t)waiters[i].pid, &info, WSTOPPED | WNOHANG) == 0 && info.si_pid != 0)
            kill(waiters[i].pid, SIGKILL);
    }
}

_Noreturn static void run_worker(void) {
    struct pollfd pollfds[1 + MAX_WAITERS];
    struct flock_request request;
    close_all_except(0, &init_socket, 1);
    prctl(PR_SET_NAME, "krg-flock");
    for (;;) {
        pollfds[0] = (struct pollfd){.fd = init_socket, .events = waiter_count < MAX_WAITERS ? POLLIN : 0};
        for (int i = 0; i < waiter_count; i++)
            pollfds[1 + i] = (struct pollfd){.fd = waiters[i].pidfd, .events = POLLIN};
        kill_stopped_waiters();
        if (poll(pollfds, (nfds_t)(1 + waiter_count), waiter_count > 0 ? STOP_POLL_INTERVAL_MS : -1) <= 0)
            continue;
        for (int i = waiter_count - 1; i >= 0; i--)
            if (pollfds[1 + i].revents != 0) finish_waiter(&waiters[i]);
        if (pollfds[0].revents == 0) continue;
        if (pollfds[0].revents != POLLIN || read(init_socket, &request, sizeof request) != sizeof request)
            break;
        handle_request(request);
    }
    while (waiter_count > 0) kill(waiters[--waiter_count].pid, SIGKILL);
    _exit(0);
}

int start_flock_worker(int capacity) {
    const int buffer_bytes = capacity * SOCKET_BYTES_PER_REQUEST;
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return -1;
    setsockopt(ends[0], SOL_SOCKET, SO_SNDBUFFORCE, &buffer_bytes, sizeof buffer_bytes);
    init_socket = ends[1];
    const pid_t pid = fork();
    if (pid == 0) run_worker();
    close(ends[1]);
    if (pid > 0) return ends[0];
    close(ends[0]);
    return -1;
}
