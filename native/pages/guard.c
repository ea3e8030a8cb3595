/* A process that shares the worker's descriptors and outlives it: if the worker ends while memory is
 * missing, the body is killed before the descriptors close, for it would find zeros then. */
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

/* By descriptor: another attempt to bring the body here makes a cgroup of the same name. */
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

/* A killed process may still read its memory inside a system call: only when none is left may the
 * descriptors go. */
static void kill_guest(const struct guard *guard) {
    if (guard->cgroup < 0) return;
    do {
        if (write_text(cgroup_file_path(guard, "cgroup.kill"), "1") != 0)
            return; /* it is gone, and so is the body */
        poll(NULL, 0, 5);
    } while (is_populated(guard));
}

static void disable_oom_kill(void) {
    /* Not every root may; then the kernel chooses as for others. */
    if (write_text("/proc/self/oom_score_adj", "-1000") != 0) return;
}

struct guard *guard_prepare(void) {
    struct guard *guard =
        mmap(NULL, sizeof *guard, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (guard == MAP_FAILED) die(EXIT_REFUSED, "out of memory");
    guard->cgroup = -1;
    disable_oom_kill();
    /* As fork, but with one table of descriptors for both. */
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
