/* Applies a launch specification to the calling process. See launch-spec.h. */
#include "guests/common/launch-spec.h"

#include "base/files/text-files.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "base/system/prctl-options.h"
#include "migration/common/login-uid.h"
#include "migration/common/seccomp-filter.h"
#include "migration/common/trusted-links.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/securebits.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

enum { KERNEL_MASK_BYTES = 8, SIGNAL_COUNT = 64, MAX_CAPABILITIES = 64, US_PER_S = 1000000 };

/* Replaces `*list` with a copy that ends with NULL, as execve(2) requires. */
static bool terminate_list(char ***list, size_t count) {
    char **copy = calloc(count + 1, sizeof *copy);
    if (copy == NULL) return fail("out of memory for the launch specification");
    for (size_t i = 0; i < count; i++) copy[i] = (*list)[i];
    *list = copy;
    return true;
}

const ProgramState *decode_program(const unsigned char *bytes, size_t size) {
    const struct frame frame = {.payload = bytes, .size = size};
    ProgramState *program = UNPACK(program_state, &frame);
    const bool is_valid = program != NULL && (program->n_args > 0 || fail("the program has no arguments")) &&
                          terminate_list(&program->args, program->n_args) &&
                          terminate_list(&program->environment, program->n_environment);
    return is_valid ? program : NULL;
}

/* On another node's disk, any user could have created the path of a temporary directory first. */
static bool has_expected_owner(int directory, const ProgramState *program) {
    struct stat status;
    if (!program->has_directory_owner) return true;
    errno = EPERM;
    return fstat(directory, &status) == 0 &&
           (status.st_uid == 0 || status.st_uid == getuid() || status.st_uid == program->directory_owner);
}

static bool change_directory(const char *path, const ProgramState *program) {
    int directory = (int)open_via_trusted_links(AT_FDCWD, path, O_PATH | O_DIRECTORY | O_CLOEXEC, 0);
    if (directory < 0) {
        errno = -directory;
        return false;
    }
    bool is_changed = has_expected_owner(directory, program) && fchdir(directory) == 0;
    close(directory);
    return is_changed;
}

bool apply_cwd_and_umask(const ProgramState *program) {
    for (size_t i = 0; i < program->n_directories && !change_directory(program->directories[i], program); i++)
        if (i + 1 == program->n_directories)
            return fail("cannot change to %s: %s", program->directories[0],
                        errno == EPERM ? "the directory belongs to another user on this node"
                                       : strerror(errno));
    umask(program->umask);
    return true;
}

static bool set_limits(const ResourceSettings *resources, bool raise_only) {
    for (int number = 0; (size_t)number < resources->n_limits; number++) {
        const rlim_t hard = from_bits64(resources->limits[number]->hard);
        struct rlimit limit = {.rlim_cur = from_bits64(resources->limits[number]->soft)};
        if (raise_only && (getrlimit(number, &limit) != 0 || limit.rlim_max >= hard)) continue;
        limit.rlim_max = hard;
        if (setrlimit(number, &limit) != 0) return fail("cannot set limit %d: %s", number, strerror(errno));
    }
    return true;
}

bool apply_limits(const ResourceSettings *resources) {
    return set_limits(resources, false);
}

bool apply_privileged_resources(const ResourceSettings *resources) {
    char oom_score[16];
    snprintf(oom_score, sizeof oom_score, "%d", resources->oom_score_adj);
    if (write_text("/proc/self/oom_score_adj", oom_score) != 0)
        return fail("cannot set oom_score_adj: %s", strerror(errno));
    if (syscall(SYS_sched_setscheduler, 0, resources->policy, &resources->priority) != 0)
        return fail("cannot set the scheduling policy: %s", strerror(errno));
    if (setpriority(PRIO_PROCESS, 0, resources->nice) != 0)
        return fail("cannot set the nice value: %s", strerror(errno));
    return set_limits(resources, true);
}

void ignore_signals(uint64_t mask) {
    struct {
        void (*handler)(int);
        unsigned long flags;
        void (*restorer)(void);
        uint64_t mask;
    } action = {0};
    for (int number = 1; number <= SIGNAL_COUNT; number++) {
        action.handler = (mask >> (number - 1) & 1) != 0 ? SIG_IGN : SIG_DFL;
        syscall(SYS_rt_sigaction, number, &action, NULL, KERNEL_MASK_BYTES);
    }
}

bool apply_attributes(const ProgramState *program) {
    ignore_signals(from_bits64(program->ignored_signals));
    prctl(PR_SET_PDEATHSIG, program->parent_death_signal);
    prctl(PR_SET_CHILD_SUBREAPER, program->is_subreaper);
    personality(program->personality);
    /* A machine may have no KSM, and may control the mitigations of speculation only globally. */
    if (program->merges_memory) prctl(PR_SET_MEMORY_MERGE, 1, 0, 0, 0);
    if (program->has_timer_slack_ns)
        prctl(PR_SET_TIMERSLACK, (unsigned long)program->timer_slack_ns, 0, 0, 0);
    for (size_t feature = 0; feature < program->n_speculation && feature <= PR_SPEC_INDIRECT_BRANCH;
         feature++)
        if (program->speculation[feature] != 0)
            prctl(PR_SET_SPECULATION_CTRL, feature, (unsigned long)program->speculation[feature], 0, 0);
    return !program->denies_write_execute || prctl(PR_SET_MDWE, 1, 0, 0, 0) == 0 ||
           fail("cannot set PR_SET_MDWE, which needs Linux 6.3: %s", strerror(errno));
}

static struct timeval to_timeval(uint64_t us) {
    return (struct timeval){(time_t)(us / US_PER_S), (suseconds_t)(us % US_PER_S)};
}

void apply_deferred_state(const ProgramState *program) {
    const uint64_t blocked = from_bits64(program->blocked_signals);
    environ = program->environment;
    for (size_t i = 0; i < program->n_timers; i++) {
        const struct itimerval timer = {.it_value = to_timeval(program->timers[i]->remaining_us),
                                        .it_interval = to_timeval(program->timers[i]->interval_us)};
        setitimer(program->timers[i]->which, &timer, NULL);
    }
    syscall(SYS_rt_sigprocmask, SIG_SETMASK, &blocked, NULL, KERNEL_MASK_BYTES);
}

/*
 * Credentials. The command gets the same user, groups and Linux capabilities as on its home node, and never
 * more.
 */

/*
 * Makes the raw system call `number`. The C library's wrappers would try to synchronize threads that this
 * process does not have. To the kernel, the ID -1 means "unchanged", which would be root.
 */
static bool set_ids(long number, const IdTriple *ids) {
    errno = EINVAL;
    return ids->real != UINT32_MAX && ids->effective != UINT32_MAX && ids->saved != UINT32_MAX &&
           syscall(number, ids->real, ids->effective, ids->saved) == 0;
}

static bool apply_ids(const LaunchCredentials *credentials) {
    if (syscall(SYS_setgroups, credentials->n_groups, credentials->groups) != 0 ||
        !set_ids(SYS_setresgid, credentials->gids))
        return fail("cannot set the groups: %s", strerror(errno));
    /*
     * Keep the capabilities across the change of user; apply_capabilities() sets their final values
     * afterwards. execve clears SECBIT_KEEP_CAPS.
     */
    if (prctl(PR_SET_SECUREBITS, credentials->securebits | SECBIT_KEEP_CAPS) != 0)
        return fail("cannot set the securebits: %s", strerror(errno));
    return set_ids(SYS_setresuid, credentials->uids) || fail("cannot set the user: %s", strerror(errno));
}

static void drop_bounding_set(uint64_t kept) {
    for (int number = 0; number < MAX_CAPABILITIES; number++)
        if ((kept >> number & 1) == 0 && prctl(PR_CAPBSET_READ, number, 0, 0, 0) == 1)
            prctl(PR_CAPBSET_DROP, number, 0, 0, 0);
}

static bool apply_capabilities(const CapabilityMasks *masks) {
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[] = {{.effective = masks->effective->low,
                                             .permitted = masks->permitted->low,
                                             .inheritable = masks->inheritable->low},
                                            {.effective = masks->effective->high,
                                             .permitted = masks->permitted->high,
                                             .inheritable = masks->inheritable->high}};
    if (syscall(SYS_capset, &header, data) != 0)
        return fail("cannot set the capabilities: %s", strerror(errno));
    for (int number = 0; number < MAX_CAPABILITIES; number++)
        if ((from_bits64(masks->ambient) >> number & 1) != 0 &&
            prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, number, 0, 0) != 0)
            return fail("cannot set the ambient capabilities: %s", strerror(errno));
    return true;
}

bool apply_login_uid(const LaunchCredentials *credentials, uint32_t mapped_uid) {
    const uint32_t uid = credentials->has_login_uid ? credentials->login_uid : credentials->uids->real;
    return set_login_uid(mapped_uid != 0 ? mapped_uid : uid) ||
           fail("cannot set the login UID: %s", strerror(errno));
}

bool apply_credentials(const LaunchCredentials *credentials) {
    join_new_keyring();
    if (credentials->has_filter && !install_seccomp_filter())
        return fail("cannot install the seccomp filter that blocks io_uring: %s", strerror(errno));
    drop_bounding_set(from_bits64(credentials->capabilities->bounding));
    if (!apply_ids(credentials) || !apply_capabilities(credentials->capabilities)) return false;
    return !credentials->no_new_privs || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 ||
           fail("cannot set no_new_privs: %s", strerror(errno));
}
