/*
 * The guard of `krg-pages fetch`, on the target node of a migration. The guard is a parent process that
 * shares the descriptor table of the worker (the child that does the fetching), and so keeps the userfaultfds
 * open if the worker dies. Closing a userfaultfd would make missing pages read as zeros. If pages are still
 * missing, the guard therefore kills the guest (the restored process tree) before exiting.
 */
#include "pages/guard.h"

#include "lib/errors.h"
#include "lib/text-files.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/*
 * The cgroup is addressed by descriptor, because a later attempt to migrate the same guest here creates a new
 * cgroup with the same name.
 */
static const char *cgroup_file_path(const struct guard *guard, const char *file) {
    static char path[64];
    snprintf(path, sizeof path, "/proc/self/fd/%d/%s", guard->cgroup, file);
    return path;
}

static bool is_populated(const struct guard *guard) {
    char text[256];
    return read_text(cgroup_file_path(guard, "cgroup.events"), text, sizeof text) >= 0 &&
           strstr(text, "populated 1") != NULL;
}

/*
 * Kills the guest and waits until its cgroup is empty. A killed process may still read its memory inside a
 * system call, so the userfaultfds must stay open until every process is gone.
 */
static void kill_guest(const struct guard *guard) {
    if (guard->cgroup < 0) return;
    do {
        if (write_text(cgroup_file_path(guard, "cgroup.kill"), "1") != 0)
            return; /* the cgroup is gone, and so is the guest */
        poll(NULL, 0, 5);
    } while (is_populated(guard));
}

static void disable_oom_kill(void) {
    /* A failure is ignored: even root may lack the permission. */
    if (write_text("/proc/self/oom_score_adj", "-1000") != 0) return;
}

struct guard *guard_prepare(void) {
    struct guard *guard =
        mmap(NULL, sizeof *guard, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (guard == MAP_FAILED) die(EXIT_REFUSED, "out of memory");
    guard->cgroup = -1;
    disable_oom_kill();
    /* Like fork(2), but both processes share one descriptor table. */
    pid_t worker = (pid_t)syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0);
    if (worker < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (worker == 0) return guard;
    for (int status; waitpid(worker, &status, 0) < 0 && errno == EINTR;) continue;
    if (guard->armed) kill_guest(guard);
    _exit(0);
}

void guard_set_cgroup(struct guard *guard, const char *cgroup) {
    if (guard->cgroup < 0) guard->cgroup = open(cgroup, O_PATH | O_DIRECTORY | O_CLOEXEC);
}
