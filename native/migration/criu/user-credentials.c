/*
 * Switches a root process to the user of a migrating program, keeping only the few Linux capabilities that
 * CRIU needs to dump or restore that program. Runs in the process that is about to execute CRIU.
 */
#include "migration/criu/user-credentials.h"

#include "base/files/text-files.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/common/login-uid.h"
#include "migration/common/seccomp-filter.h"
#include "migration/criu/criu-guard.h"
#include "sandbox/common/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef CLONE_NEWTIME
#define CLONE_NEWTIME 0x80
#endif

/*
 * The capabilities that an unprivileged CRIU keeps. Assume that the user can obtain every capability that
 * lasts until the restore: the restored threads drop their capabilities one after another, and the user can
 * write to the memory of all threads as soon as the first thread has done so. Never add a lasting capability
 * that gives access to other users' resources, such as CAP_SETPCAP. Root performs the steps that need more,
 * before and after the restore, and the guard (criu-guard.h) kills a process that keeps a capability.
 */
static const int CRIU_CAPABILITIES[] = {
    CAP_CHECKPOINT_RESTORE, /* to set PIDs and /proc/PID/exe */
    CAP_WAKE_ALARM,         /* systemd grants this to every locally logged-in user */
    /*
     * CAP_SYS_ADMIN and CAP_SYS_CHROOT are needed only to enter a sandbox (the namespaces with the home
     * node's files). CRIU drops both before reading anything there.
     */
    CAP_SYS_ADMIN,
    CAP_SYS_CHROOT,
};
enum {
    CRIU_CAPABILITY_COUNT = sizeof CRIU_CAPABILITIES / sizeof CRIU_CAPABILITIES[0],
    CRIU_CAPABILITY_COUNT_NO_SANDBOX = CRIU_CAPABILITY_COUNT - 2
};

/*
 * Drops the capabilities that are not in `kept_mask` from the bounding set. CRIU would need root to do so for
 * the restored program, so the images are edited to claim a full bounding set
 * (agent/platform/criu/unprivileged-images.ts).
 */
static bool drop_bounding_set(uint64_t kept_mask) {
    for (int i = 0; i < 64 && prctl(PR_CAPBSET_READ, i) >= 0; i++)
        if ((kept_mask >> i & 1) == 0 && prctl(PR_CAPBSET_READ, i) == 1 && prctl(PR_CAPBSET_DROP, i) != 0)
            return false;
    return true;
}

/*
 * The least that CRIU itself needs, whatever the program's limits. The user can keep these values by evading
 * the guard, so they are small and do not depend on the program.
 */
static const struct hard_limits CRIU_MIN_LIMITS = {{
    [RLIMIT_CPU] = 60,
    [RLIMIT_FSIZE] = 256 << 20,
    [RLIMIT_DATA] = 256 << 20,
    [RLIMIT_STACK] = 8 << 20,
    [RLIMIT_NOFILE] = 16384,
    [RLIMIT_AS] = 256 << 20,
}};

static struct hard_limits hard_limits_of(const CriuUser *restore) {
    struct hard_limits limits;
    for (int i = 0; i < RLIM_NLIMITS; i++)
        limits.values[i] = restore->hard_limits[i] < 0 ? RLIM_INFINITY : (rlim_t)restore->hard_limits[i];
    return limits;
}

/*
 * Gives a restore the program's hard limits, which an unprivileged CRIU could only lower. Errors are ignored,
 * because root in a container cannot raise hard limits.
 */
static void set_restore_limits(const CriuUser *restore) {
    struct rlimit limit;
    const struct hard_limits program = hard_limits_of(restore);
    for (int i = 0; i < RLIM_NLIMITS; i++) {
        if (getrlimit(i, &limit) != 0) continue;
        rlim_t least = CRIU_MIN_LIMITS.values[i];
        limit.rlim_max = program.values[i] > least ? program.values[i] : least;
        if (limit.rlim_cur > limit.rlim_max) limit.rlim_cur = limit.rlim_max;
        setrlimit(i, &limit);
    }
}

/*
 * A dump leaves no process behind and keeps root's limits, except for the limits on priority. CRIU puts its
 * own descriptors just below the soft limit, and cannot raise that limit itself.
 */
static void set_limits(const CriuUser *restore) {
    const struct rlimit none = {0, 0};
    struct rlimit files;
    if (restore != NULL) {
        set_restore_limits(restore);
    } else {
        setrlimit(RLIMIT_NICE, &none);
        setrlimit(RLIMIT_RTPRIO, &none);
    }
    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
}

bool open_criu_log(const struct criu_context *criu, int ends[2]) {
    enum { LOG_BYTES = 1 << 20 };
    if (pipe2(ends, O_CLOEXEC) != 0) return false;
    fcntl(ends[0], F_SETFL, O_NONBLOCK);
    fcntl(ends[0], F_SETPIPE_SZ, LOG_BYTES); /* the default size suffices for all but the largest trees */
    return fchown(ends[1], criu->user->uid, (gid_t)-1) == 0;
}

void apply_sched_attributes(const PrivilegedScheduling *thread, bool (*is_restored)(pid_t, const void *),
                            const void *context) {
    const struct sched_param schedule = {.sched_priority = (int)thread->priority};
    char path[48], score[16];
    struct stat unused;
    snprintf(path, sizeof path, "/proc/%u", thread->tid);
    const int directory = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC); /* is empty once the thread is gone */
    if (directory < 0) return;
    const bool is_accepted =
        is_restored((pid_t)thread->tid, context) && fstatat(directory, "stat", &unused, 0) == 0;
    close(directory);
    if (!is_accepted) return;
    setpriority(PRIO_PROCESS, thread->tid, thread->nice);
    sched_setscheduler((pid_t)thread->tid, (int)thread->policy, &schedule);
    snprintf(path, sizeof path, "/proc/%u/oom_score_adj", thread->tid);
    snprintf(score, sizeof score, "%d", thread->oom_score);
    if (thread->oom_score < 0) write_text(path, score);
}

bool switch_to_user(const struct user_credentials *credentials) {
    join_new_keyring();
    return setgroups(credentials->group_count, credentials->groups) == 0 &&
           setresgid(credentials->gid, credentials->gid, credentials->gid) == 0 &&
           setresuid(credentials->uid, credentials->uid, credentials->uid) == 0;
}

bool switch_to_criu_user(const struct user_credentials *credentials, bool enters_sandbox) {
    int count = enters_sandbox ? CRIU_CAPABILITY_COUNT : CRIU_CAPABILITY_COUNT_NO_SANDBOX;
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct current[2], desired[2] = {{0}};
    if (syscall(SYS_capget, &head, current) != 0) return false;
    for (int i = 0; i < count; i++) {
        /* Root in a container may lack some of these capabilities. */
        int half = CRIU_CAPABILITIES[i] / 32;
        uint32_t bit = (1U << (CRIU_CAPABILITIES[i] % 32)) & current[half].permitted;
        desired[half] = (struct __user_cap_data_struct){
            desired[half].effective | bit, desired[half].permitted | bit, desired[half].inheritable | bit};
        /* Make the capability inheritable while it is still in the bounding set. */
        current[half].inheritable |= bit;
    }
    if (syscall(SYS_capset, &head, current) != 0 || !drop_bounding_set(credentials->bounding) ||
        setgroups(credentials->group_count, credentials->groups) != 0 ||
        setresgid(credentials->gid, credentials->gid, credentials->gid) != 0 ||
        prctl(PR_SET_KEEPCAPS, 1) != 0 ||
        setresuid(credentials->uid, credentials->uid, credentials->uid) != 0 ||
        syscall(SYS_capset, &head, desired) != 0)
        return false;
    for (int i = 0; i < count; i++)
        if ((desired[CRIU_CAPABILITIES[i] / 32].permitted >> (CRIU_CAPABILITIES[i] % 32) & 1) != 0 &&
            prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, CRIU_CAPABILITIES[i], 0, 0) != 0)
            return false;
    return true;
}

/*
 * Creates a time namespace with the program's clock offsets.
 * CRIU sets clock offsets only when running as root, so an unprivileged CRIU must inherit them.
 */
static bool set_clock_offsets(const CriuUser *restore) {
    enum { US_PER_S = 1000000, NS_PER_US = 1000 };
    static const char *const CLOCKS[] = {"monotonic", "boottime"};
    const long long us[] = {restore->monotonic_offset_us, restore->boottime_offset_us};
    char text[128];
    int length = 0;
    if (unshare(CLONE_NEWTIME) != 0) return false;
    for (int i = 0; i < 2; i++) {
        long long seconds = us[i] / US_PER_S - (us[i] % US_PER_S < 0);
        length += snprintf(text + length, sizeof text - (size_t)length, "%s %lld %lld\n", CLOCKS[i], seconds,
                           (us[i] - seconds * US_PER_S) * NS_PER_US);
    }
    return write_text("/proc/self/timens_offsets", text) == 0;
}

/* An empty or relative element would refer to the image directory, whose files come from another node. */
static bool are_paths_absolute(const char *list) {
    for (; list[1] == '/'; list = strpbrk(list + 1, ":;"))
        if (strpbrk(list + 1, ":;") == NULL) return true;
    return false;
}

static bool is_needed_by_criu(const char *variable) {
    static const char *const PREFIXES[] = {"PATH=", "LD_PRELOAD=", "KRG_"};
    static const char LIBRARY_PATH[] = "LD_LIBRARY_PATH=";
    if (strncmp(variable, LIBRARY_PATH, sizeof LIBRARY_PATH - 1) == 0)
        return are_paths_absolute(strchr(variable, '='));
    for (size_t i = 0; i < sizeof PREFIXES / sizeof *PREFIXES; i++)
        if (strncmp(variable, PREFIXES[i], strlen(PREFIXES[i])) == 0) return true;
    return false;
}

/* The user can read CRIU's environment, which comes from the agent or from root's shell. */
static void remove_inherited_variables(void) {
    char **kept = environ;
    if (kept == NULL) return;
    for (char **variable = environ; *variable != NULL; variable++)
        if (is_needed_by_criu(*variable)) *kept++ = *variable;
    *kept = NULL;
}

static void set_criu_environment(void) {
    char pid[16];
    remove_inherited_variables();
    snprintf(pid, sizeof pid, "%d", getpid());
    setenv("KRG_CRIU", pid, 1);
    setenv("XDG_RUNTIME_DIR", ".", 1); /* CRIU's feature cache, criu.kdat, is in the images directory */
}

/*
 * Passes descriptors of the sandbox's namespaces to CRIU in KRG_SANDBOX. CRIU enters the sandbox only after
 * loading its libraries from this node, because the files in the sandbox belong to another node
 * (migration/preload/enter-sandbox.c).
 */
static bool export_sandbox_fds(const int namespace_fds[SANDBOX_NS_COUNT]) {
    char fd_list[64];
    int images_fd = open(".", O_PATH | O_DIRECTORY);
    if (images_fd < 0) return false;
    for (int i = 0; i < SANDBOX_NS_COUNT; i++) fcntl(namespace_fds[i], F_SETFD, 0);
    snprintf(fd_list, sizeof fd_list, "%d:%d:%d:%d", namespace_fds[SANDBOX_NS_NET],
             namespace_fds[SANDBOX_NS_UTS], namespace_fds[SANDBOX_NS_MOUNT], images_fd);
    return setenv("KRG_SANDBOX", fd_list, 1) == 0;
}

/* Like export_sandbox_fds(), for the user namespace, if the sandbox belongs to a mapped user. */
static bool export_user_namespace(const char *holder) {
    char number[12];
    struct stat own, sandbox;
    int fd = open_holder_file(holder, "ns/user", O_RDONLY);
    if (fd < 0 || fstat(fd, &sandbox) != 0 || stat("/proc/self/ns/user", &own) != 0) return false;
    if (sandbox.st_ino == own.st_ino) return close(fd) == 0;
    snprintf(number, sizeof number, "%d", fd);
    return fcntl(fd, F_SETFD, 0) == 0 && setenv("KRG_USER_NAMESPACE", number, 1) == 0;
}

static bool export_sandbox(const struct criu_context *criu) {
    const char *holder = criu->sandbox_holder;
    int namespace_fds[SANDBOX_NS_COUNT];
    return open_sandbox_namespaces(holder, namespace_fds) && export_sandbox_fds(namespace_fds) &&
           export_user_namespace(holder);
}

void join_time_namespace(const struct criu_context *criu) {
    char path[64];
    if (criu->clocks_of == NULL) return;
    snprintf(path, sizeof path, "/proc/%s/ns/time", criu->clocks_of);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return;
    setns(fd, 0);
    close(fd);
}

/* Rejects the ID 4294967295, with which setresuid(2) and setresgid(2) would keep root's ID. */
static bool read_credentials(struct user_credentials *into, const CriuUser *user) {
    const User *ids = user->ids;
    if (ids->uid == 0 || ids->uid == UINT32_MAX || ids->gid == UINT32_MAX || ids->n_groups > MAX_GROUPS)
        return false;
    *into = (struct user_credentials){.uid = ids->uid,
                                      .gid = ids->gid,
                                      .bounding = user->bounding,
                                      .no_new_privs = user->no_new_privs,
                                      .group_count = ids->n_groups};
    for (size_t i = 0; i < ids->n_groups; i++)
        if ((into->groups[i] = ids->groups[i]) == UINT32_MAX) return false;
    return true;
}

static bool has_valid_limits(const CriuUser *user) {
    for (size_t i = 0; i < user->n_hard_limits; i++)
        if (user->hard_limits[i] < -1) return false;
    return user->n_hard_limits == RLIM_NLIMITS;
}

bool read_criu_context(struct criu_context *criu, const CriuPlan *plan) {
    static struct user_credentials credentials;
    const CriuUser *user = plan->user;
    if (user == NULL ? !plan->is_root : plan->is_root || !read_credentials(&credentials, user))
        return fail("invalid user credentials");
    if (user != NULL && !has_valid_limits(user)) return fail("invalid resource limits");
    criu->is_root = plan->is_root;
    criu->user = user == NULL ? NULL : &credentials;
    criu->restore = user;
    criu->images_dir = plan->images;
    return true;
}

const char *guard_user_restore(const struct criu_context *criu, int timeout_ms) {
    if (criu->is_root) return NULL;
    errno = EINVAL;
    if (criu->restore == NULL) return "invalid user credentials";
    if (!set_clock_offsets(criu->restore)) return "cannot set the clock offsets";
    const struct hard_limits limits = hard_limits_of(criu->restore);
    return start_criu_guard(criu->user->uid, &limits, timeout_ms) ? NULL : "cannot start krg-criu-guard";
}

/*
 * Performs the steps that need root, before switching to the user. Returns NULL, or a description of the
 * failed step.
 */
static const char *prepare_user(const struct criu_context *criu) {
    const CriuUser *restore = criu->restore;
    set_criu_environment();
    if (!set_login_uid(restore != NULL && restore->has_login_uid ? restore->login_uid : criu->user->uid))
        return "cannot set the login UID";
    set_limits(restore);
    setpriority(PRIO_PROCESS, 0, 0); /* an unprivileged CRIU cannot lower the nice value */
    if (restore != NULL && restore->has_filter) install_seccomp_filter();
    return NULL;
}

static const char *enter_criu_namespaces(const struct criu_context *criu) {
    if (criu->images_dir == NULL || chdir(criu->images_dir) != 0)
        return "cannot change to the image directory";
    if (criu->sandbox_holder != NULL && !export_sandbox(criu)) return "cannot find the sandbox";
    join_time_namespace(criu); /* only now, because the holder's start time differs in there */
    return NULL;
}

static const char *become_criu_owner(const struct criu_context *criu) {
    if (criu->is_root) return NULL;
    if (criu->user == NULL) return "invalid user credentials";
    const char *problem = prepare_user(criu);
    if (problem != NULL) return problem;
    if (criu->user->no_new_privs && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0)
        return "cannot set no_new_privs";
    return switch_to_criu_user(criu->user, criu->sandbox_holder != NULL)
               ? NULL
               : "cannot switch to the user's credentials";
}

const char *enter_criu_context(const struct criu_context *criu) {
    const char *problem = enter_criu_namespaces(criu);
    return problem != NULL ? problem : become_criu_owner(criu);
}
