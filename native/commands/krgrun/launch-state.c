/*
 * Describes the process state that krgrun's command inherits (arguments, environment, limits, timers and
 * signal state), so that another node can launch the command with the same state. The agent adds the
 * credentials and the descriptors, and guests/common/launch-spec.c applies the result.
 */
#include "commands/krgrun/krgrun.h"

#include "base/agent/control.h"
#include "base/files/text-files.h"
#include "base/system/prctl-options.h"

#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <unistd.h>

enum { LIMITS = 16, TIMERS = ITIMER_PROF + 1 };

/* The describe_ functions leave pointers to static storage in their message. */
static bool describe_resources(ResourceSettings *resources) {
    static Bits64 soft[LIMITS], hard[LIMITS];
    static ResourceLimit limits[LIMITS], *list[LIMITS];
    char oom_score[32];
    struct sched_param parameters;
    for (int number = 0; number < LIMITS; number++) {
        struct rlimit limit;
        if (getrlimit(number, &limit) != 0) return false;
        soft[number] = to_bits64(limit.rlim_cur);
        hard[number] = to_bits64(limit.rlim_max);
        limits[number] = *CONTROL(resource_limit, .soft = &soft[number], .hard = &hard[number]);
        list[number] = &limits[number];
    }
    if (sched_getparam(0, &parameters) != 0 ||
        read_text("/proc/self/oom_score_adj", oom_score, sizeof oom_score) <= 0)
        return false;
    *resources = *CONTROL(resource_settings, .n_limits = LIMITS, .limits = list,
                          .nice = getpriority(PRIO_PROCESS, 0), .policy = sched_getscheduler(0),
                          .priority = parameters.sched_priority, .oom_score_adj = atoi(oom_score));
    return true;
}

static uint64_t to_us(struct timeval time) {
    return (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_usec;
}

static void describe_timers(ProgramState *program) {
    static IntervalTimer timers[TIMERS], *list[TIMERS];
    program->timers = list;
    for (int which = 0; which < TIMERS; which++) {
        struct itimerval timer;
        if (getitimer(which, &timer) != 0 || to_us(timer.it_value) == 0) continue;
        timers[which] = *CONTROL(interval_timer, .which = which, .remaining_us = to_us(timer.it_value),
                                 .interval_us = to_us(timer.it_interval));
        list[program->n_timers++] = &timers[which];
    }
}

static bool describe_signals(ProgramState *program, uint64_t blocked_mask) {
    static const char FIELD[] = "\nSigIgn:";
    char status[8192];
    static Bits64 ignored, blocked;
    const char *field =
        read_text("/proc/self/status", status, sizeof status) > 0 ? strstr(status, FIELD) : NULL;
    ignored = to_bits64(field == NULL ? 0 : strtoull(field + strlen(FIELD), NULL, 16));
    blocked = to_bits64(blocked_mask);
    program->ignored_signals = &ignored;
    program->blocked_signals = &blocked;
    return prctl(PR_GET_PDEATHSIG, &program->parent_death_signal) == 0;
}

static void describe_prctl_settings(ProgramState *program) {
    static uint32_t speculation[PR_SPEC_INDIRECT_BRANCH + 1];
    const int slack_ns = prctl(PR_GET_TIMERSLACK, 0, 0, 0, 0);
    program->has_denies_write_execute = program->denies_write_execute = prctl(PR_GET_MDWE, 0, 0, 0, 0) > 0;
    program->has_merges_memory = program->merges_memory = prctl(PR_GET_MEMORY_MERGE, 0, 0, 0, 0) > 0;
    program->has_timer_slack_ns = slack_ns > 0;
    program->timer_slack_ns = (uint32_t)slack_ns;
    program->speculation = speculation;
    for (unsigned long feature = 0; feature <= PR_SPEC_INDIRECT_BRANCH; feature++) {
        const int state = prctl(PR_GET_SPECULATION_CTRL, feature, 0, 0, 0);
        /* Without PR_SPEC_PRCTL, the state is a setting of the whole machine. */
        const bool is_own = state > 0 && ((unsigned)state & PR_SPEC_PRCTL) != 0;
        speculation[program->n_speculation++] =
            is_own ? (unsigned)state & (PR_SPEC_DISABLE | PR_SPEC_FORCE_DISABLE) : 0;
    }
}

static void describe_session_role(LaunchClaims *claims) {
    pid_t pid = getpid();
    int terminal = open("/dev/tty", O_RDONLY | O_NOCTTY | O_NONBLOCK | O_CLOEXEC);
    if (getsid(0) == pid)
        claims->role = terminal < 0 ? SESSION_ROLE__LEADS_SESSION : SESSION_ROLE__LEADS_TERMINAL;
    else claims->role = getpgrp() == pid ? SESSION_ROLE__LEADS_GROUP : SESSION_ROLE__LEADS_NOTHING;
    if (terminal < 0) return;
    claims->is_background = tcgetpgrp(terminal) != getpgrp();
    close(terminal);
}

static size_t count_strings(char *const *list) {
    size_t count = 0;
    while (list[count] != NULL) count++;
    return count;
}

char *serialize_launch_state(char *const *command, const struct launch_origin *origin, size_t *size) {
    char path[PATH_MAX], *directory = getcwd(path, sizeof path);
    ResourceSettings resources;
    struct stat status = {0};
    ProgramState *program =
        CONTROL(program_state, .n_args = count_strings(command), .args = (char **)(uintptr_t)command,
                .file = control_string(origin->file), .n_environment = count_strings(environ),
                .environment = environ, .n_directories = 1, .directories = &directory, .umask = umask(0),
                .personality = (uint32_t)personality(0xffffffffUL));
    LaunchClaims *claims =
        CONTROL(launch_claims, .program = program, .resources = &resources, .has_filter = origin->filtered,
                .securebits = (uint32_t)prctl(PR_GET_SECUREBITS));
    umask(program->umask);
    program->has_directory_owner = stat(".", &status) == 0;
    program->directory_owner = status.st_uid;
    prctl(PR_GET_CHILD_SUBREAPER, &program->is_subreaper);
    describe_timers(program);
    describe_prctl_settings(program);
    describe_session_role(claims);
    const bool is_complete = directory != NULL && directory[0] == '/' && describe_resources(&resources) &&
                             describe_signals(program, origin->mask);
    return is_complete ? (char *)pack_control(claims, size) : NULL;
}
