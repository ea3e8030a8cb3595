/*
 * Prepares the restore of a migrated process tree (the guest) by a CRIU that runs with the credentials of the
 * guest's user. The shim, which runs as root, performs the privileged steps in advance.
 */
#include "guests/shim/user-criu.h"

#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "base/system/errors.h"
#include "migration/criu/detached-mounts.h"
#include "migration/criu/user-credentials.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * Detaches the relayed terminal from the shim's session if a guest process will lead the terminal's session.
 * Stealing a terminal from another session requires root, so the terminal must have no session.
 */
static void release_terminal(const struct plan *plan, const struct ends *ends) {
    bool has_leader = false;
    for (int i = 0; i < plan->leader_count; i++)
        has_leader = has_leader || plan->leaders[i].index == CHANNEL_TERMINAL;
    for (int i = 0; has_leader && i < ends->count; i++)
        if (ends->guest_ends[i].fd >= 0 && isatty(ends->guest_ends[i].fd))
            ioctl(ends->guest_ends[i].fd, TIOCNOTTY);
}

/*
 * Runs in a helper that keeps open the masters of the internal ptys: the ptys whose masters belong to the
 * guest itself. CRIU may copy descriptors from the helper, because both have the same credentials and
 * capabilities. A user who controls CRIU can therefore take over the helper, which is outside the guest's
 * sandbox and cgroup. The helper has no files and no system calls that would be of use.
 */
_Noreturn static void hold_masters(struct internal_ptys *ptys, const struct user_credentials *credentials) {
    static const struct syscall_rule RULES[] = {ALLOW(pause), ALLOW_IF(prctl, 0, PR_SET_DUMPABLE)};
    int empty_root = create_detached_tmpfs(0, 0, 0);
    if (empty_root < 0 || fchdir(empty_root) != 0 || chroot(".") != 0) _exit(EXIT_REFUSED);
    close_all_except(0, ptys->masters, (size_t)ptys->count);
    if (!switch_to_criu_user(credentials, false) || prctl(PR_SET_DUMPABLE, 0) != 0 ||
        prctl(PR_SET_PDEATHSIG, SIGKILL) != 0)
        _exit(EXIT_REFUSED);
    prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY); /* fails harmlessly on kernels without Yama */
    if (!ALLOW_ONLY_SYSCALLS(RULES) || prctl(PR_SET_DUMPABLE, 1) != 0) _exit(EXIT_REFUSED);
    for (;;) pause();
}

bool prepare_user_criu(const struct plan *plan, const struct ends *ends, struct internal_ptys *ptys) {
    char path[32];
    release_terminal(plan, ends);
    if (ptys->count == 0) return true;
    for (int i = 0; i < ptys->count; i++) {
        int unlocked = 0;
        snprintf(path, sizeof path, "/dev/pts/%d", plan->internal_ptys[i].index);
        ioctl(ptys->masters[i], TIOCSPTLCK, &unlocked);
        if (chown(path, plan->criu.user->uid, (gid_t)-1) != 0)
            return fail("cannot change the owner of %s: %s", path, strerror(errno));
    }
    ptys->holder = fork();
    if (ptys->holder == 0) hold_masters(ptys, plan->criu.user);
    return ptys->holder > 0 || fail("cannot fork: %s", strerror(errno));
}

/* CRIU reopens pipes and terminals through /proc/self/fd, which only their owner may do. */
static void chown_guest_ends(const struct plan *plan, const struct ends *ends,
                             const struct user_credentials *credentials) {
    struct stat status;
    for (int i = 0; i < plan->channel_count; i++) { /* root-opened files keep their owner */
        /* Use `target_fd`: place_ends() may have put another end at this end's original number. */
        int fd = ends->guest_ends[i].target_fd;
        if (fstat(fd, &status) != 0) continue;
        bool is_terminal = S_ISCHR(status.st_mode);
        if (fchown(fd, credentials->uid, is_terminal ? (gid_t)-1 : credentials->gid) == 0 && is_terminal)
            fchmod(fd, 0620);
    }
}

/*
 * Opens /dev/userfaultfd for CRIU. The userfaultfd system call requires CAP_SYS_PTRACE, whereas the device
 * works for any process that has the device open. Post-copy is impossible without a userfaultfd.
 */
static void export_userfaultfd(void) {
    enum { DEVICE_FD = 4000 };
    int fd = open("/dev/userfaultfd", O_RDWR | O_CLOEXEC);
    if (fd >= 0 && dup2(fd, DEVICE_FD) == DEVICE_FD) setenv("KRG_UFFD", "4000", 1);
}

void grant_to_user_criu(const struct plan *plan, const struct ends *ends) {
    chown_guest_ends(plan, ends, plan->criu.user);
    export_userfaultfd();
}
