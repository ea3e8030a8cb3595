/*
 * Switches a root process to the user of a migrating program, keeping only the few Linux capabilities that
 * CRIU needs to dump or restore that program. Runs in the process that is about to execute CRIU.
 */
#include "lib/user-credentials.h"

#include "lib/confine-guest.h"
#include "lib/criu-guard.h"
#include "lib/linux-calls.h"
#include "lib/login-uid.h"
#include "lib/sandbox.h"
#include "lib/seccomp-filter.h"
#include "lib/text-files.h"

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

#ifndef CAP_CHECKPOINT_RESTORE
#define CAP_CHECKPOINT_RESTORE 40
#endif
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

bool parse_user_credentials(const char *text, struct user_credentials *credentials) {
    credentials->group_count = 0;
    if (!read_id(&text, &credentials->uid) || credentials->uid == 0 || *text++ != ':') return false;
    if (!read_id(&text, &credentials->gid) || *text++ != ':') return false;
    char *end;
    credentials->bounding = strtoull(text, &end, 16);
    if (end == text) return false;
    credentials->no_new_privs = *end == 'n';
    end += credentials->no_new_privs;
    if (*end != ':') return false;
    text = end + 1;
    while (*text != '\0') {
        if (credentials->group_count == MAX_GROUPS) return false;
        if (!read_id(&text, &credentials->groups[credentials->group_count++])) return false;
        if (*text == ',') text++;
    }
    return true;
}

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

/*
 * Gives a restore the program's hard limits, which an unprivileged CRIU could only lower. Errors are ignored,
 * because root in a container cannot raise hard limits.
 */
static void set_restore_limits(const char *program_limits) {
    struct rlimit limit;
    struct hard_limits program = {{0}};
    parse_hard_limits(program_limits, &program); /* validated by guard_user_restore() */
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
static void set_limits(const char *program_limits) {
    const struct rlimit none = {0, 0};
    struct rlimit files;
    if (program_limits != NULL) {
        set_restore_limits(program_limits);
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
    return fchown(ends[1], (uid_t)strtoul(criu->user, NULL, 10), (gid_t)-1) == 0;
}

void apply_sched_attributes(const char *text) {
    struct sched_param schedule = {0};
    char path[48], score[16];
    int tid, nice, policy, oom;
    if (sscanf(text, "%d:%d:%d:%d:%d", &tid, &nice, &policy, &schedule.sched_priority, &oom) != 5) return;
    setpriority(PRIO_PROCESS, (id_t)tid, nice);
    sched_setscheduler(tid, policy, &schedule);
    snprintf(path, sizeof path, "/proc/%d/oom_score_adj", tid);
    snprintf(score, sizeof score, "%d", oom);
    if (oom < 0) write_text(path, score);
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
 * Creates a time namespace with the program's clock offsets, given as "MONOTONIC:BOOTTIME" in microseconds.
 * CRIU sets clock offsets only when running as root, so an unprivileged CRIU must inherit them.
 */
static bool set_clock_offsets(const char *offsets) {
    enum { US_PER_S = 1000000, NS_PER_US = 1000 };
    static const char *const CLOCKS[] = {"monotonic", "boottime"};
    long long us[2];
    char text[128];
    int length = 0;
    if (sscanf(offsets, "%lld:%lld", &us[0], &us[1]) != 2 || unshare(CLONE_NEWTIME) != 0) return false;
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
 * (preload/enter-sandbox.c).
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
    /* The launcher is in the IPC namespace already, and a confined sandbox has no user namespace. */
    if (criu->namespace_fds != NULL) return export_sandbox_fds(criu->namespace_fds);
    return enter_sandbox_ipc(holder) && open_sandbox_namespaces(holder, namespace_fds) &&
           export_sandbox_fds(namespace_fds) && export_user_namespace(holder);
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

void set_criu_owner(struct criu_context *criu, const char *text) {
    criu->is_root = strcmp(text, "root") == 0;
    criu->user = criu->is_root ? NULL : text;
}

const char *guard_user_restore(const struct criu_context *criu, int timeout_ms) {
    static struct user_credentials credentials;
    struct hard_limits limits;
    if (criu->is_root) return NULL;
    errno = EINVAL;
    if (criu->user == NULL || !parse_user_credentials(criu->user, &credentials))
        return "invalid user credentials";
    if (criu->hard_limits == NULL || !parse_hard_limits(criu->hard_limits, &limits))
        return "invalid resource limits";
    if (criu->clock_offsets == NULL || !set_clock_offsets(criu->clock_offsets))
        return "cannot set the clock offsets";
    return start_criu_guard(credentials.uid, &limits, timeout_ms) ? NULL : "cannot start krg-criu-guard";
}

/*
 * Performs the steps that need root, before switching to the user. Returns NULL, or a description of the
 * failed step.
 */
static const char *prepare_user(const struct criu_context *criu, uid_t uid) {
    set_criu_environment();
    long login_uid = uid;
    errno = EINVAL;
    if ((criu->login_uid != NULL && !parse_number(criu->login_uid, 0, UINT32_MAX, &login_uid)) ||
        !set_login_uid((uint32_t)login_uid))
        return "cannot set the login UID";
    set_limits(criu->hard_limits);
    setpriority(PRIO_PROCESS, 0, 0); /* an unprivileged CRIU cannot lower the nice value */
    if (criu->is_confined) return install_confinement_filter() ? NULL : "cannot install the seccomp filter";
    if (criu->seccomp_filter) install_seccomp_filter();
    return NULL;
}

const char *enter_criu_namespaces(const struct criu_context *criu) {
    if (criu->images_dir == NULL || chdir(criu->images_dir) != 0)
        return "cannot change to the image directory";
    if (criu->is_confined && (criu->user == NULL || criu->sandbox_holder == NULL))
        return "a confined process needs a user and a sandbox";
    /* The scratch directory of a dump is a detached mount already. */
    if (criu->is_confined && criu->namespace_fds == NULL && !detach_working_directory())
        return "cannot isolate the image directory";
    if (criu->sandbox_holder != NULL && !export_sandbox(criu)) return "cannot find the sandbox";
    join_time_namespace(criu); /* only now, because the holder's start time differs in there */
    return NULL;
}

const char *become_criu_owner(const struct criu_context *criu) {
    static struct user_credentials credentials;
    if (criu->is_root) return NULL;
    if (criu->user == NULL || !parse_user_credentials(criu->user, &credentials))
        return "invalid user credentials";
    const char *problem = prepare_user(criu, credentials.uid);
    if (problem != NULL) return problem;
    if (credentials.no_new_privs && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0)
        return "cannot set no_new_privs";
    return switch_to_criu_user(&credentials, criu->sandbox_holder != NULL)
               ? NULL
               : "cannot switch to the user's credentials";
}

const char *enter_criu_context(const struct criu_context *criu) {
    const char *problem = enter_criu_namespaces(criu);
    return problem != NULL ? problem : become_criu_owner(criu);
}
