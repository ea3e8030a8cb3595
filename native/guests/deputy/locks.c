/*
 * krg-locks, the process that holds the POSIX record locks that a program had when it migrated away from its
 * home node.
 *
 * POSIX locks belong to a descriptor table and cannot be transferred. The deputy (the relay that replaces the
 * program at home) therefore leaves the original table to this process and continues with a copy. krg-locks
 * executes the lock requests of krg-homefs, the file server that serves the home's files to the migrated
 * program. krg-locks exits when all its connections to krg-homefs are closed, regardless of what happens to
 * the deputy.
 */
#include "guests/deputy/locks.h"

#include "base/files/text-files.h"
#include "base/io/root-socket.h"
#include "base/process/daemon.h"
#include "base/system/linux-calls.h"
#include "sandbox/common/lock-copies.h"

#include <errno.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>

enum { MAX_FILES = 256, CONNECT_ATTEMPTS = 100 };
static const struct timespec RETRY_DELAY = {.tv_nsec = 100000000};

/* The program's descriptors of locked files, from `locked_fds` in the deputy's plan. */
static struct locked_file {
    int fd;
    /*
     * Socket on which krg-homefs sends requests for this file. Set only in the first entry of each file;
     * otherwise -1.
     */
    int homefs_fd;
    dev_t dev;
    ino_t ino;
} files[MAX_FILES];
static int file_count;

static bool is_same_file(const struct locked_file *a, const struct locked_file *b) {
    return a->dev == b->dev && a->ino == b->ino;
}

/*
 * Runs the fcntl(2) lock command on each descriptor of the file until a descriptor has the required access
 * mode (read or write). Returns 0 or an errno.
 */
static int apply_lock(const struct locked_file *file, int command, struct flock *range) {
    errno = EBADF;
    for (const struct locked_file *at = files; at < files + file_count && errno == EBADF; at++)
        if (is_same_file(at, file) && fcntl(at->fd, command, range) == 0) return 0;
    return errno;
}

/*
 * Replies with the fdinfo of every descriptor of the file, because the kernel lists each lock only under the
 * descriptor through which the lock was taken.
 */
static void send_lock_list(const struct locked_file *file, const struct lock_request *request) {
    static struct lock_list list;
    char path[32];
    size_t size = 0;
    list.call = *request;
    for (const struct locked_file *at = files; at < files + file_count; at++) {
        if (!is_same_file(at, file)) continue;
        snprintf(path, sizeof path, "/proc/self/fdinfo/%d", at->fd);
        long length = read_text(path, list.text + size, sizeof list.text - size);
        if (length > 0) size += (size_t)length;
    }
    send(file->homefs_fd, &list, sizeof list.call + size, MSG_NOSIGNAL | MSG_DONTWAIT);
}

static void release_locks(struct locked_file *file) {
    struct flock whole_file = {.l_type = F_UNLCK, .l_whence = SEEK_SET};
    apply_lock(file, F_SETLK, &whole_file);
    close(file->homefs_fd);
    file->homefs_fd = -1;
}

static void handle_lock_request(struct locked_file *file) {
    struct lock_request request;
    ssize_t size = recv(file->homefs_fd, &request, sizeof request, MSG_DONTWAIT);
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (size != (ssize_t)sizeof request) {
        release_locks(file); /* krg-homefs closed the socket */
    } else if (request.command == 0) {
        send_lock_list(file, &request);
    } else {
        /* The file server may be compromised, and other commands would change the program's open file. */
        bool is_allowed = request.command == F_SETLK || request.command == F_GETLK;
        request.error = is_allowed ? apply_lock(file, request.command, &request.range) : EINVAL;
        send(file->homefs_fd, &request, sizeof request, MSG_NOSIGNAL | MSG_DONTWAIT);
    }
}

_Noreturn static void serve_locks(void) {
    struct pollfd pollfds[MAX_FILES];
    for (int open_count = 1; open_count > 0;) {
        open_count = 0;
        for (int i = 0; i < file_count; i++) {
            pollfds[i] = (struct pollfd){.fd = files[i].homefs_fd, .events = POLLIN};
            open_count += files[i].homefs_fd >= 0;
        }
        if (open_count == 0 || poll(pollfds, (nfds_t)file_count, -1) < 0) continue;
        for (int i = 0; i < file_count; i++)
            if (pollfds[i].revents != 0) handle_lock_request(&files[i]);
    }
    _exit(0);
}

static int connect_to_homefs(const char *address) {
    int homefs_fd;
    for (int attempts = 0; (homefs_fd = connect_to_root(address)) < 0 && attempts < CONNECT_ATTEMPTS;
         attempts++)
        nanosleep(&RETRY_DELAY, NULL);
    return homefs_fd;
}

/*
 * Passes krg-homefs a socket for lock requests on this file. If no connection succeeds within
 * CONNECT_ATTEMPTS, krg-homefs has exited, and so have the programs that it served.
 */
static void register_with_homefs(struct locked_file *file, const char *address, uint32_t pid) {
    struct lock_copy lock = {.pid = pid, .kind = LOCK_KIND_PROCESS, .dev = file->dev, .ino = file->ino};
    int pair[2], unused_fd, homefs_fd = connect_to_homefs(address);
    if (homefs_fd < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) return;
    file->homefs_fd = pair[0];
    if (send_lock_copy(homefs_fd, &lock, pair[1]) == 0) receive_lock_copy(homefs_fd, &lock, &unused_fd);
    close(homefs_fd);
    close(pair[1]); /* If krg-homefs kept no copy, serve_locks() sees EOF and releases the locks. */
}

static void load_locked_files(const DeputyPlan *plan) {
    struct stat file;
    for (size_t i = 0; i < plan->n_locked_fds && file_count < MAX_FILES; i++)
        if (fstat(plan->locked_fds[i], &file) == 0)
            files[file_count++] = (struct locked_file){plan->locked_fds[i], -1, file.st_dev, file.st_ino};
}

static void close_other_fds(int kept) {
    int last = kept;
    for (int i = 0; i < file_count; i++)
        if (files[i].fd > last) last = files[i].fd;
    for (int fd = 0; fd < last; fd++) {
        int at = 0;
        while (at < file_count && files[at].fd != fd) at++;
        if (at == file_count && fd != kept) close(fd);
    }
    close_from((unsigned)last + 1);
}

_Noreturn static void run_lock_holder(const int gate[2], char **arguments, const char *address,
                                      const DeputyPlan *plan) {
    char byte;
    set_process_title(arguments, "krg-locks");
    setsid();
    load_locked_files(plan);
    /* Wait until the deputy has its own descriptor table. */
    while (read(gate[0], &byte, 1) < 0 && errno == EINTR) continue;
    close_other_fds(gate[1]);
    close(gate[1]);
    if (chdir("/") != 0) _exit(1);
    for (int i = 0; i < file_count; i++) {
        int first = 0;
        while (!is_same_file(&files[first], &files[i])) first++;
        if (first == i) register_with_homefs(&files[i], address, plan->pid);
    }
    serve_locks();
}

/* Like fork(2), but the child shares the descriptor table and sends no SIGCHLD on exit. */
static pid_t fork_sharing_fds(void) {
    struct clone_args args = {.flags = CLONE_FILES};
    pid_t child;
    while ((child = clone3(&args)) < 0)
        nanosleep(&RETRY_DELAY, NULL); /* the user may be at the process limit */
    return child;
}

void start_lock_holder(char **arguments, const DeputyPlan *plan) {
    enum { CLOSE_TIMEOUT_MS = 1000 };
    const char *address = getenv("KRG_LOCKS");
    int gate[2];
    if (address == NULL || *address == '\0') return;
    while (pipe(gate) != 0) nanosleep(&RETRY_DELAY, NULL);
    pid_t child = fork_sharing_fds(); /* Fork twice, so that krg-locks is reparented to init. */
    if (child == 0 && fork_sharing_fds() == 0) run_lock_holder(gate, arguments, address, plan);
    if (child == 0) _exit(0);
    while (waitpid(child, NULL, __WALL) < 0 && errno == EINTR) continue;
    while (unshare(CLONE_FILES) != 0) nanosleep(&RETRY_DELAY, NULL);
    while (write(gate[1], "", 1) < 0 && errno == EINTR) continue;
    close(gate[1]);
    /* The program may resume once the deputy listens, so krg-locks must have closed the other files by then.
     */
    poll(&(struct pollfd){.fd = gate[0]}, 1, CLOSE_TIMEOUT_MS);
    close(gate[0]);
}
