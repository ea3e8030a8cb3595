/*
 * Changes the attributes of a guest; see attributes.h.
 *
 * Each change is first made with the credentials of the guest's user. The kernel thus protects a guest that
 * has become another user, and does not take a higher oom_score_adj for a new minimum, as it would from root.
 *
 * The home node's kernel has already permitted the change, so root repeats a denied change if the guest still
 * has only the user's credentials. Limits are the exception. No restore grants a higher hard limit than the
 * tree had before its dump, and migration/criu/criu-guard.c would kill a guest that gained one soon after a
 * restore.
 *
 * The home node cannot read SCHED_RESET_ON_FORK from /proc, and rtkit relies on that flag to limit a priority
 * to one thread. Root therefore sets the flag when repeating a change of a user's policy or nice value. Both
 * must happen in one system call, because an execve in another thread gives the PID to a thread without the
 * flag.
 */
#include "services/procctl/attributes.h"

#include "base/process/exit-status.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

/* If the hard limit is too low and cannot be raised, sets the soft limit as high as possible, and fails. */
static int set_limit(pid_t pid, const LimitChange *change) {
    const unsigned resource = change->resource;
    struct rlimit current;
    if (prlimit(pid, resource, NULL, &current) != 0) return errno;
    const rlim_t new_hard = change->has_hard ? (rlim_t)change->hard : current.rlim_max;
    const rlim_t kept_soft = current.rlim_cur < new_hard ? current.rlim_cur : new_hard;
    const struct rlimit wanted = {change->has_soft ? (rlim_t)change->soft : kept_soft, new_hard};
    if (prlimit(pid, resource, &wanted, NULL) == 0) return 0;
    const int error = errno;
    const rlim_t highest = wanted.rlim_max < current.rlim_max ? wanted.rlim_max : current.rlim_max;
    prlimit(pid, resource, &(struct rlimit){wanted.rlim_cur < highest ? wanted.rlim_cur : highest, highest},
            NULL);
    return error;
}

/* Keeps the flag SCHED_RESET_ON_FORK. */
static int set_policy(pid_t pid, int policy, int priority) {
    const int current = sched_getscheduler(pid);
    if (current < 0) return errno;
    const struct sched_param parameters = {.sched_priority = priority};
    return sched_setscheduler(pid, policy | (current & SCHED_RESET_ON_FORK), &parameters) == 0 ? 0 : errno;
}

/* The first version of the kernel's struct sched_attr. */
struct scheduling_attributes {
    uint32_t size, policy;
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t runtime, deadline, period;
};

/* sched_setattr(2) ignores the nice value of most policies, so the policy is SCHED_OTHER for a moment. */
static int set_nice_until_fork(pid_t pid, int nice) {
    enum { FLAG_RESET_ON_FORK = 1, POLICY_DEADLINE = 6 };
    struct sched_param parameters;
    const int policy = sched_getscheduler(pid);
    if (policy < 0 || sched_getparam(pid, &parameters) != 0) return errno;
    if ((policy & ~SCHED_RESET_ON_FORK) == POLICY_DEADLINE) return EINVAL;
    const struct scheduling_attributes wanted = {
        .size = sizeof wanted, .policy = SCHED_OTHER, .flags = FLAG_RESET_ON_FORK, .nice = nice};
    if (syscall(SYS_sched_setattr, pid, &wanted, 0) != 0) return errno;
    return sched_setscheduler(pid, policy | SCHED_RESET_ON_FORK, &parameters) == 0 ? 0 : errno;
}

static int set_oom_score(const struct process_handle *process, int score) {
    const int file = openat(process->directory, "oom_score_adj", O_WRONLY | O_CLOEXEC);
    if (file < 0) return errno;
    const int error = dprintf(file, "%d", score) > 0 ? 0 : errno;
    close(file);
    return error;
}

/* Returns 0 or an errno. */
static int apply_change(const struct process_handle *process, const AttributeChange *change) {
    const pid_t pid = process->ref.pid;
    if (change->limit != NULL) return set_limit(pid, change->limit);
    if (change->policy != NULL) return set_policy(pid, change->policy->policy, change->policy->priority);
    if (change->has_oom_score_adj) return set_oom_score(process, change->oom_score_adj);
    if (!change->has_nice) return EINVAL;
    return setpriority(PRIO_PROCESS, (id_t)pid, change->nice) == 0 ? 0 : errno;
}

/* Returns 0 or an errno. */
static int repeat_as_root(const struct process_handle *process, const AttributeChange *change) {
    if (process->ref.uid == 0) return apply_change(process, change);
    if (change->policy != NULL)
        return set_policy(process->ref.pid, change->policy->policy | SCHED_RESET_ON_FORK,
                          change->policy->priority);
    if (change->has_nice) return set_nice_until_fork(process->ref.pid, change->nice);
    return apply_change(process, change);
}

/* prlimit(2) checks the real IDs. The saved IDs stay root's, so the user cannot trace this process. */
static void switch_ids(uid_t uid, gid_t gid) {
    if (setresgid(gid, gid, 0) != 0 || setresuid(uid, uid, 0) != 0)
        die(EXIT_REFUSED, "cannot switch to user %u: %m", uid);
}

void set_attributes(const AttributeRequest *request, TargetResult *const *results) {
    const struct process_ref ref = to_process_ref(request->process);
    struct process_handle process;
    /* A reference with the UID 0 verifies only the start time. */
    if (!open_process(&process, (struct process_ref){.pid = ref.pid, .start_ticks = ref.start_ticks}))
        die(EXIT_REFUSED, "process %d has exited", ref.pid);
    if (setgroups(0, NULL) != 0) die(EXIT_REFUSED, "cannot drop the supplementary groups: %m");
    process.ref = ref;
    for (size_t i = 0; i < request->n_changes; i++) {
        const AttributeChange *change = request->changes[i];
        switch_ids(ref.uid, request->gid);
        int error = apply_change(&process, change);
        switch_ids(0, 0);
        if (error != 0 && change->limit == NULL && verify_process(&process))
            error = repeat_as_root(&process, change);
        results[i]->error = error;
    }
}
