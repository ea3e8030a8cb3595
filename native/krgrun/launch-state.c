/*
 * Serializes the process state that krgrun's command inherits (arguments, environment, limits, timers,
 * credentials and signal state), so that another node can launch the command with the same state.
 * lib/launch-spec.c parses and applies the result.
 */
#include "krgrun/krgrun.h"

#include "lib/text-files.h"

#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdarg.h>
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

enum { LIMITS = 16, MAX_GROUPS = 65536 };

struct text {
    char *bytes;
    size_t size, capacity;
    bool ok;
};

static void add_string(struct text *text, const char *key, const char *value) {
    size_t key_size = strlen(key), value_size = strlen(value) + 1,
           needed = text->size + key_size + value_size;
    if (needed > text->capacity) {
        size_t capacity = needed * 2 + 4096;
        char *bytes = realloc(text->bytes, capacity);
        if (bytes == NULL) {
            text->ok = false;
            return;
        }
        text->bytes = bytes;
        text->capacity = capacity;
    }
    memcpy(text->bytes + text->size, key, key_size);
    memcpy(text->bytes + text->size + key_size, value, value_size);
    text->size = needed;
}

static void add_formatted(struct text *text, const char *key, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

static void add_formatted(struct text *text, const char *key, const char *format, ...) {
    char value[512];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(value, sizeof value, format, arguments);
    va_end(arguments);
    add_string(text, key, value);
}

static void add_cwd_and_umask(struct text *text) {
    char directory[PATH_MAX];
    mode_t mask = umask(0);
    umask(mask);
    if (getcwd(directory, sizeof directory) == NULL || directory[0] != '/') text->ok = false;
    else add_string(text, "cwd=", directory);
    add_formatted(text, "umask=", "%o", mask);
}

static void add_limits(struct text *text) {
    for (int number = 0; number < LIMITS; number++) {
        struct rlimit limit;
        if (getrlimit(number, &limit) == 0)
            add_formatted(text, "limit=", "%d:%llu:%llu", number, (unsigned long long)limit.rlim_cur,
                          (unsigned long long)limit.rlim_max);
    }
}

static void add_timers(struct text *text) {
    for (int which = ITIMER_REAL; which <= ITIMER_PROF; which++) {
        struct itimerval timer;
        if (getitimer(which, &timer) != 0 || (timer.it_value.tv_sec == 0 && timer.it_value.tv_usec == 0))
            continue;
        add_formatted(text, "timer=", "%d:%ld:%ld:%ld:%ld", which, (long)timer.it_value.tv_sec,
                      (long)timer.it_value.tv_usec, (long)timer.it_interval.tv_sec,
                      (long)timer.it_interval.tv_usec);
    }
}

static void add_priority(struct text *text) {
    char adjustment[32];
    struct sched_param parameters;
    int policy = sched_getscheduler(0);
    add_formatted(text, "nice=", "%d", getpriority(PRIO_PROCESS, 0));
    if (policy >= 0 && sched_getparam(0, &parameters) == 0)
        add_formatted(text, "schedule=", "%d:%d", policy, parameters.sched_priority);
    if (read_text("/proc/self/oom_score_adj", adjustment, sizeof adjustment) > 0)
        add_formatted(text, "oom=", "%d", atoi(adjustment));
}

static void add_user_ids(struct text *text) {
    uid_t users[3];
    gid_t groups[3], *supplementary = malloc(MAX_GROUPS * sizeof *supplementary);
    int count = supplementary == NULL ? -1 : getgroups(MAX_GROUPS, supplementary);
    if (count < 0 || getresuid(&users[0], &users[1], &users[2]) != 0 ||
        getresgid(&groups[0], &groups[1], &groups[2]) != 0)
        text->ok = false;
    else {
        add_formatted(text, "users=", "%u:%u:%u", users[0], users[1], users[2]);
        add_formatted(text, "groups=", "%u:%u:%u", groups[0], groups[1], groups[2]);
        for (int i = 0; i < count; i++) add_formatted(text, "group=", "%u", supplementary[i]);
    }
    free(supplementary);
}

/* Returns the value of a hexadecimal field of /proc/self/status, or 0 if the field is missing. */
static unsigned long long status_field(const char *status, const char *name) {
    const char *at = strstr(status, name);
    return at == NULL ? 0 : strtoull(at + strlen(name), NULL, 16);
}

static void add_credentials(struct text *text, const struct launch_origin *origin) {
    char status[8192];
    if (read_text("/proc/self/status", status, sizeof status) <= 0) {
        text->ok = false;
        return;
    }
    add_formatted(text, "capabilities=", "%llx:%llx:%llx:%llx:%llx", status_field(status, "\nCapInh:"),
                  status_field(status, "\nCapPrm:"), status_field(status, "\nCapEff:"),
                  status_field(status, "\nCapBnd:"), status_field(status, "\nCapAmb:"));
    add_formatted(text, "secure=", "%d:%d", prctl(PR_GET_SECUREBITS), prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0));
    add_formatted(text, "ignored=", "%llx", status_field(status, "\nSigIgn:"));
    add_formatted(text, "mask=", "%llx", (unsigned long long)origin->mask);
    add_formatted(text, "filter=", "%d", origin->filtered);
}

static void add_attributes(struct text *text) {
    int death_signal = 0, reaper = 0;
    prctl(PR_GET_PDEATHSIG, &death_signal);
    prctl(PR_GET_CHILD_SUBREAPER, &reaper);
    add_formatted(text, "attributes=", "%d:%d:%lx", death_signal, reaper,
                  (unsigned long)personality(0xffffffffUL));
}

/*
 * Records whether the process leads a session (with or without a controlling terminal), a process group, or
 * neither. Also records whether the process is in the background of its terminal.
 */
static void add_session_role(struct text *text) {
    pid_t pid = getpid();
    int terminal = open("/dev/tty", O_RDONLY | O_NOCTTY | O_NONBLOCK | O_CLOEXEC);
    add_formatted(text, "leads=", "%s",
                  getsid(0) != pid ? (getpgrp() == pid ? "group" : "none")
                  : terminal < 0   ? "session"
                                   : "terminal");
    if (terminal < 0) return;
    if (tcgetpgrp(terminal) != getpgrp()) add_formatted(text, "background=", "1");
    close(terminal);
}

char *serialize_launch_state(char *const *command, const struct launch_origin *origin, size_t *size) {
    struct text text = {.ok = true};
    extern char **environ;
    for (char *const *next = command; *next != NULL; next++) add_string(&text, "arg=", *next);
    if (origin->file != NULL) add_string(&text, "exec=", origin->file);
    for (char **next = environ; *next != NULL; next++) add_string(&text, "env=", *next);
    add_cwd_and_umask(&text);
    add_limits(&text);
    add_timers(&text);
    add_priority(&text);
    add_user_ids(&text);
    add_credentials(&text, origin);
    add_attributes(&text);
    add_session_role(&text);
    *size = text.size;
    return text.ok ? text.bytes : NULL;
}
