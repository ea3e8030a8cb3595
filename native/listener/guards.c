/*
 * The child processes of krg-listener before Linux 6.16. See guards.h.
 *
 * krg-listener keeps a copy of each connection, so a guard never makes the last close and always exits. A
 * finished connection that still contains descriptors is parked, until a child called a closer takes all
 * parked connections and exits. Only one closer exits at a time. If a user blocks that closer, later
 * descriptors stay in flight, where the kernel counts them against the sender's RLIMIT_NOFILE.
 */
#include "listener/guards.h"

#include "lib/daemon.h"
#include "lib/errors.h"
#include "lib/privileges.h"
#include "lib/socket-guard.h"
#include "lib/syscall-filter.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MAX_PARKED = 1024, RETRY_INTERVAL_MS = 100 };

struct child {
    struct child *next;
    pid_t pid;
    int fd; /* a guard's connection, or the link whose closing makes a closer exit */
};

static struct child *guards, *waiting_closers;
static pid_t exiting_closer;
static int parked[MAX_PARKED];
static size_t parked_count;

static const struct syscall_rule CHILD_RULES[] = {ALLOW(recvmsg), ALLOW(sendmsg), ALLOW(sendto),
                                                  ALLOW(setsockopt), ALLOW(shutdown)};
static struct allowlist child_allowlist = ALLOWLIST(CHILD_RULES);

/*
 * Forks a child that has only the descriptors in `kept`, and one end of a new socket pair. Each process gets
 * its own end in `*link`. Waits out a shortage of processes, because exiting with a parked connection could
 * block.
 */
static pid_t fork_linked(const char *name, const int *kept, size_t count, int *link) {
    int ends[2];
    pid_t pid;
    char byte = 0;
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) != 0)
        die(EXIT_REFUSED, "cannot create a socket pair: %m");
    while ((pid = fork()) < 0) poll(NULL, 0, RETRY_INTERVAL_MS);
    *link = ends[pid == 0];
    if (pid == 0) {
        int all[1 + MAX_PARKED] = {*link};
        memcpy(all + 1, kept, count * sizeof *kept);
        close_all_except(0, all, 1 + count);
        prctl(PR_SET_NAME, name);
        write(*link, &byte, 1);
        return 0;
    }
    /* Wait for the child. Otherwise its inherited copy of another connection could become the last copy. */
    close(ends[1]);
    poll(&(struct pollfd){.fd = *link, .events = POLLIN}, 1, -1);
    read(*link, &byte, 1);
    return pid;
}

static bool confine_child(void) {
    return keep_capabilities(0) && install_allowlist(&child_allowlist);
}

static void add_child(struct child **list, pid_t pid, int fd) {
    struct child *child = malloc(sizeof *child);
    if (child == NULL) die(EXIT_REFUSED, "out of memory");
    *child = (struct child){*list, pid, fd};
    *list = child;
}

/* Returns the child's descriptor, or -1 if the list does not contain the child. */
static int remove_child(struct child **list, pid_t pid) {
    while (*list != NULL && (*list)->pid != pid) list = &(*list)->next;
    if (*list == NULL) return -1;
    const struct child child = **list;
    free(*list);
    *list = child.next;
    return child.fd;
}

static void move_parked_to_closer(void) {
    int link;
    const pid_t pid = fork_linked("krg-sock-closer", parked, parked_count, &link);
    if (pid == 0) {
        confine_child(); /* must not exit on a failure, which would leave the last close to krg-listener */
        poll(&(struct pollfd){.fd = link}, 1, -1);
        _exit(0); /* an exiting process does not wait for lingering sockets */
    }
    while (parked_count > 0) close(parked[--parked_count]);
    add_child(&waiting_closers, pid, link);
}

static void dispose_of(int connection) {
    if (drain_socket(connection)) close(connection);
    else parked[parked_count++] = connection;
    if (parked_count == MAX_PARKED) move_parked_to_closer();
}

static void reap_children(void) {
    for (pid_t pid; (pid = waitpid(-1, NULL, WNOHANG)) > 0;) {
        const int connection = remove_child(&guards, pid), link = remove_child(&waiting_closers, pid);
        if (connection >= 0) dispose_of(connection);
        if (link >= 0) close(link);
        if (pid == exiting_closer) exiting_closer = 0;
    }
    if (exiting_closer != 0) return;
    if (parked_count > 0) move_parked_to_closer();
    if (waiting_closers == NULL) return;
    exiting_closer = waiting_closers->pid;
    close(remove_child(&waiting_closers, exiting_closer));
}

static void ignore_signal(int number) {
    (void)number;
}

/* Makes SIGCHLD interrupt poll_and_reap(), and no other call. */
static void catch_child_exits(void) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    signal(SIGCHLD, ignore_signal);
}

void prepare_guards(void) {
    catch_child_exits();
    if (!compile_allowlist(&child_allowlist)) die(EXIT_REFUSED, "%s", failure());
}

int guard_connection(int connection) {
    int link;
    const pid_t pid = fork_linked(SOCKET_GUARD_NAME, &connection, 1, &link);
    if (pid == 0 && !confine_child()) _exit(EXIT_REFUSED);
    if (pid == 0) run_socket_guard(link, connection);
    add_child(&guards, pid, connection);
    setsockopt(link, SOL_SOCKET, SO_SNDBUF, &(int){GUARDED_BUFFER_BYTES}, sizeof(int));
    return link;
}

int poll_and_reap(struct pollfd *pollfds, nfds_t count) {
    sigset_t none;
    sigemptyset(&none);
    if (guards != NULL || exiting_closer != 0) reap_children();
    return ppoll(pollfds, count, NULL, &none);
}
