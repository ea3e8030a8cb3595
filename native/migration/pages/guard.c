/*
 * The guard of `krg-pages fetch`, on the target node of a migration. The guard is a parent process that
 * shares the descriptor table of the worker (the child that does the fetching), and so keeps the userfaultfds
 * open if the worker dies. Closing a userfaultfd would make missing pages read as zeros. If pages are still
 * missing, the guard therefore kills the guest (the restored process tree) before exiting.
 *
 * On SIGTERM, the guard kills the worker. The agent thus ends a worker that does not follow its orders.
 */
#include "migration/pages/guard.h"

#include "base/files/text-files.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "migration/pages/fetch-broker.h"

#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static bool is_populated(const struct guard *guard) {
    char text[256] = "";
    return pread(guard->events_file, text, sizeof text - 1, 0) > 0 && strstr(text, "populated 1") != NULL;
}

/*
 * Kills the guest and waits until its cgroup is empty. A killed process may still read its memory inside a
 * system call, so the userfaultfds must stay open until every process is gone.
 */
static void kill_guest(const struct guard *guard) {
    if (guard->kill_file < 0) return;
    do {
        if (write(guard->kill_file, "1", 1) != 1) return; /* the cgroup is gone, and so is the guest */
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
    guard->kill_file = guard->events_file = -1;
    disable_oom_kill();
    return guard;
}

/* `signals` is the blocked set of SIGCHLD and SIGTERM. */
static _Noreturn void run_guard(const struct guard *guard, pid_t worker, const sigset_t *signals) {
    const struct syscall_rule rules[] = {ALLOW(wait4), ALLOW(pread64), ALLOW(rt_sigtimedwait),
                                         ALLOW_IF(kill, 0, (unsigned)worker)};
    if (!ALLOW_ONLY_SYSCALLS(rules)) kill(worker, SIGKILL);
    while (waitpid(worker, NULL, WNOHANG) == 0)
        if (sigwaitinfo(signals, NULL) == SIGTERM) kill(worker, SIGKILL);
    if (guard->armed) kill_guest(guard);
    _exit(0);
}

bool guard_start(struct guard *guard) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    sigaddset(&signals, SIGTERM);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    /* Like fork(2), but both processes share one descriptor table. */
    pid_t worker = (pid_t)syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0);
    if (worker > 0) run_guard(guard, worker, &signals);
    sigprocmask(SIG_UNBLOCK, &signals, NULL);
    return worker == 0 || fail("cannot fork: %m");
}

bool guard_set_cgroup(struct guard *guard, const char *cgroup) {
    return (guard->events_file = broker_open_cgroup_file(cgroup, CGROUP_EVENTS)) >= 0 &&
           (guard->kill_file = broker_open_cgroup_file(cgroup, CGROUP_KILL)) >= 0;
}
