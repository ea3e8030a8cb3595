/*
 * Parses a launch specification and applies it to the calling process. The specification is the payload of
 * the PROGRAM frame: `key=value` strings with a command's arguments, environment, limits, credentials and
 * signal state, as captured by krgrun/launch-state.c on the node where the user started the command (the home
 * node). Used by the shim to launch that command on a remote node, and by krg-run-as.
 */
#include "lib/launch-spec.h"

#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/pairs.h"
#include "lib/seccomp-filter.h"
#include "lib/text-files.h"

#include <errno.h>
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
#include <sys/types.h>
#include <unistd.h>

enum { KERNEL_MASK_BYTES = 8, SIGNAL_COUNT = 64 };

const char *next_value(const struct launch_spec *program, const char *key, const char *after) {
    const char *at = after == NULL ? program->text : after + strlen(after) + 1;
    for (const char *end = program->text + program->size; at < end; at += strlen(at) + 1)
        if (value_of(at, key) != NULL) return value_of(at, key);
    return NULL;
}

/* Returns a NULL-terminated array of all values of `key`, or NULL if memory runs out. */
static char **collect_values(const struct launch_spec *program, const char *key) {
    size_t count = 0;
    for (const char *at = NULL; (at = next_value(program, key, at)) != NULL;) count++;
    char **list = calloc(count + 1, sizeof *list);
    count = 0;
    for (const char *at = NULL; list != NULL && (at = next_value(program, key, at)) != NULL;)
        list[count++] = (char *)(uintptr_t)at;
    return list;
}

bool parse_launch_spec(struct launch_spec *program, const char *text, size_t size) {
    *program = (struct launch_spec){.size = size, .text = malloc(size + 1)};
    if (program->text == NULL) return fail("out of memory for the launch specification");
    memcpy(program->text, text, size);
    program->text[size] = '\0';
    program->arguments = collect_values(program, "arg");
    program->environment = collect_values(program, "env");
    if (program->arguments == NULL || program->environment == NULL)
        return fail("out of memory for the launch specification");
    return program->arguments[0] != NULL || fail("PROGRAM: arg= is missing");
}

bool apply_cwd_and_umask(const struct launch_spec *program) {
    const char *directory = next_value(program, "cwd", NULL), *mask = next_value(program, "umask", NULL);
    for (const char *next = directory; next != NULL && chdir(next) != 0;)
        if ((next = next_value(program, "cwd", next)) == NULL)
            return fail("cannot change to %s: %s", directory, strerror(errno));
    umask(mask == NULL ? 022 : (mode_t)strtoul(mask, NULL, 8));
    return true;
}

/*
 * With `raise_only`, only raises the hard limits that are too low. A process without privileges can then set
 * the exact limits.
 */
static bool apply_limits(const struct launch_spec *program, bool raise_only) {
    for (const char *at = NULL; (at = next_value(program, "limit", at)) != NULL;) {
        int number;
        unsigned long long soft, hard;
        if (sscanf(at, "%d:%llu:%llu", &number, &soft, &hard) != 3)
            return fail("limit=%s: expected <resource>:<soft>:<hard>", at);
        struct rlimit limit = {.rlim_cur = soft, .rlim_max = hard};
        if (raise_only && (getrlimit(number, &limit) != 0 || limit.rlim_max >= hard)) continue;
        limit.rlim_max = hard;
        if (setrlimit(number, &limit) != 0) return fail("cannot set limit %d: %s", number, strerror(errno));
    }
    return true;
}

static bool apply_priority(const struct launch_spec *program) {
    const char *nice = next_value(program, "nice", NULL), *oom = next_value(program, "oom", NULL),
               *schedule = next_value(program, "schedule", NULL);
    int policy, priority;
    if (oom != NULL && write_text("/proc/self/oom_score_adj", oom) != 0)
        return fail("cannot set oom_score_adj: %s", strerror(errno));
    if (schedule != NULL && sscanf(schedule, "%d:%d", &policy, &priority) == 2 &&
        syscall(SYS_sched_setscheduler, 0, policy, &priority) != 0)
        return fail("cannot set the scheduling policy: %s", strerror(errno));
    return nice == NULL || setpriority(PRIO_PROCESS, 0, atoi(nice)) == 0 ||
           fail("cannot set the nice value: %s", strerror(errno));
}

static void ignore_signals(const struct launch_spec *program) {
    struct {
        void (*handler)(int);
        unsigned long flags;
        void (*restorer)(void);
        uint64_t mask;
    } action = {0};
    const char *ignored = next_value(program, "ignored", NULL);
    uint64_t set = ignored == NULL ? 0 : strtoull(ignored, NULL, 16);
    for (int number = 1; number <= SIGNAL_COUNT; number++) {
        action.handler = (set >> (number - 1) & 1) != 0 ? SIG_IGN : SIG_DFL;
        syscall(SYS_rt_sigaction, number, &action, NULL, KERNEL_MASK_BYTES);
    }
}

static void apply_attributes(const struct launch_spec *program) {
    const char *attributes = next_value(program, "attributes", NULL);
    int death_signal, subreaper;
    unsigned long persona;
    if (attributes == NULL || sscanf(attributes, "%d:%d:%lx", &death_signal, &subreaper, &persona) != 3)
        return;
    prctl(PR_SET_PDEATHSIG, death_signal);
    prctl(PR_SET_CHILD_SUBREAPER, subreaper);
    personality(persona);
}

bool apply_process_state(const struct launch_spec *program) {
    ignore_signals(program);
    join_new_keyring();
    /* Changing the user clears the parent-death signal, so the attributes are applied last. */
    if (!apply_priority(program) || !apply_limits(program, false) || !apply_credentials(program))
        return false;
    apply_attributes(program);
    return true;
}

bool apply_privileged_state(const struct launch_spec *privileged) {
    return apply_priority(privileged) && apply_limits(privileged, true);
}

bool apply_unprivileged_state(const struct launch_spec *privileged, const struct launch_spec *program) {
    ignore_signals(program);
    join_new_keyring();
    apply_attributes(program);
    return apply_limits(privileged, false);
}

static void start_timers(const struct launch_spec *program) {
    for (const char *at = NULL; (at = next_value(program, "timer", at)) != NULL;) {
        int which;
        long seconds, micros, interval_seconds, interval_micros;
        if (sscanf(at, "%d:%ld:%ld:%ld:%ld", &which, &seconds, &micros, &interval_seconds,
                   &interval_micros) != 5)
            continue;
        struct itimerval timer = {.it_value = {seconds, micros},
                                  .it_interval = {interval_seconds, interval_micros}};
        setitimer(which, &timer, NULL);
    }
}

void apply_deferred_state(const struct launch_spec *program) {
    extern char **environ;
    const char *mask = next_value(program, "mask", NULL);
    uint64_t blocked = mask == NULL ? 0 : strtoull(mask, NULL, 16);
    environ = program->environment;
    start_timers(program);
    syscall(SYS_rt_sigprocmask, SIG_SETMASK, &blocked, NULL, KERNEL_MASK_BYTES);
}

/*
 * Credentials. The command gets the same user, groups and Linux capabilities as on its home node, and never
 * more.
 */

enum { MAX_CAPABILITIES = 64 };

/* The capability masks as shown in /proc/PID/status. */
struct capability_sets {
    unsigned long long inheritable, permitted, effective, bounding, ambient;
};

/*
 * Uses raw system calls. The C library's wrappers would try to synchronize threads that this process does not
 * have.
 */
static bool apply_supplementary_groups(const struct launch_spec *program) {
    size_t count = 0, capacity = 0;
    for (const char *at = NULL; (at = next_value(program, "group", at)) != NULL;) capacity++;
    gid_t *groups = calloc(capacity + 1, sizeof *groups);
    if (groups == NULL) return fail("out of memory for the group list");
    for (const char *at = NULL; (at = next_value(program, "group", at)) != NULL;)
        groups[count++] = (gid_t)strtoul(at, NULL, 10);
    bool ok = syscall(SYS_setgroups, count, groups) == 0;
    free(groups);
    return ok || fail("cannot set the groups: %s", strerror(errno));
}

static bool apply_groups(const struct launch_spec *program) {
    unsigned real, effective, saved;
    const char *groups = next_value(program, "groups", NULL);
    bool ok = apply_supplementary_groups(program) && groups != NULL &&
              sscanf(groups, "%u:%u:%u", &real, &effective, &saved) == 3 &&
              syscall(SYS_setresgid, real, effective, saved) == 0;
    return ok || fail("cannot set the groups: %s", strerror(errno));
}

static bool apply_user(const struct launch_spec *program, int securebits) {
    unsigned real, effective, saved;
    const char *users = next_value(program, "users", NULL);
    /*
     * Keep the capabilities across the change of user; apply_capabilities() sets their final values
     * afterwards. execve clears SECBIT_KEEP_CAPS.
     */
    if (prctl(PR_SET_SECUREBITS, securebits | SECBIT_KEEP_CAPS) != 0)
        return fail("cannot set the securebits: %s", strerror(errno));
    bool ok = users != NULL && sscanf(users, "%u:%u:%u", &real, &effective, &saved) == 3 &&
              syscall(SYS_setresuid, real, effective, saved) == 0;
    return ok || fail("cannot set the user: %s", strerror(errno));
}

static void drop_bounding_set(const struct capability_sets *sets) {
    for (int number = 0; number < MAX_CAPABILITIES; number++)
        if ((sets->bounding >> number & 1) == 0 && prctl(PR_CAPBSET_READ, number, 0, 0, 0) == 1)
            prctl(PR_CAPBSET_DROP, number, 0, 0, 0);
}

static bool apply_capabilities(const struct capability_sets *sets) {
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[_LINUX_CAPABILITY_U32S_3];
    for (int half = 0; half < 2; half++) {
        data[half].effective = (uint32_t)(sets->effective >> (32 * half));
        data[half].permitted = (uint32_t)(sets->permitted >> (32 * half));
        data[half].inheritable = (uint32_t)(sets->inheritable >> (32 * half));
    }
    if (syscall(SYS_capset, &header, data) != 0)
        return fail("cannot set the capabilities: %s", strerror(errno));
    for (int number = 0; number < MAX_CAPABILITIES; number++)
        if ((sets->ambient >> number & 1) != 0 &&
            prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, number, 0, 0) != 0)
            return fail("cannot set the ambient capabilities: %s", strerror(errno));
    return true;
}

bool apply_credentials(const struct launch_spec *program) {
    struct capability_sets sets;
    int securebits, no_new_privs;
    const char *capabilities = next_value(program, "capabilities", NULL),
               *bits = next_value(program, "secure", NULL), *filter = next_value(program, "filter", NULL);
    if (capabilities == NULL || sscanf(capabilities, "%llx:%llx:%llx:%llx:%llx", &sets.inheritable,
                                       &sets.permitted, &sets.effective, &sets.bounding, &sets.ambient) != 5)
        return fail("PROGRAM: capabilities= is missing");
    if (bits == NULL || sscanf(bits, "%d:%d", &securebits, &no_new_privs) != 2)
        return fail("PROGRAM: secure= is missing");
    if (filter != NULL && strcmp(filter, "1") == 0 && !install_seccomp_filter())
        return fail("cannot install the seccomp filter that blocks io_uring: %s", strerror(errno));
    drop_bounding_set(&sets);
    if (!apply_groups(program) || !apply_user(program, securebits) || !apply_capabilities(&sets))
        return false;
    return no_new_privs == 0 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 ||
           fail("cannot set no_new_privs: %s", strerror(errno));
}
