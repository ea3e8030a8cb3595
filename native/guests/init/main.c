/*
 * krg-init: PID 1 of a PID namespace, either the namespace in which migrated processes run or a virtual lab
 * node.
 *
 * krg-init reaps orphans and can keep one command running. It also keeps the PID cursor (ns_last_pid, from
 * which the kernel allocates new PIDs) within the node's PID range. By design, krg-init has no service files,
 * no ordering and no logging.
 *
 *   krg-init [--pids LOW:HIGH] [--first-pid N] [--pid-max N] [--pid-file FILE]
 *            [--mount-proc] [--flock-hook FILE] [--kill-relay] [--ready FD] [--respawn] [-- COMMAND
 * [ARGS...]]
 */
#include "base/files/text-files.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "guests/init/flock-hook.h"
#include "guests/init/kill-relay.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <limits.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

struct init_options {
    long pid_low; /* 0: do not manage the PID cursor */
    long pid_high;
    long pid_first;       /* initial PID cursor; 0: use pid_low */
    long pid_max;         /* 0: do not change pid_max */
    const char *pid_file; /* NULL: none */
    int ready_fd;         /* -1: none */
    bool mount_proc;
    const char *flock_hook_file; /* see start_guest_services(); NULL: no hook (flock-hook.h) */
    bool kill_relay;             /* serve the guests' kill(2) calls; see kill-relay.h */
    bool respawn;
    char **command; /* NULL-terminated argv; NULL: no command */
};

static const long PID_LIMIT = 4194304;
/*
 * Half of the range is reserved for bursts of forks, so the range must be large enough for that reserve to be
 * useful.
 */
static const long MIN_PID_RANGE = 4096;

static void parse_range(char *text, struct init_options *options) {
    char *colon = strchr(text, ':');
    if (colon == NULL) die(EXIT_USAGE, "--pids %s: expected LOW:HIGH", text);
    *colon = '\0';
    if (!parse_number(text, 1, PID_LIMIT, &options->pid_low) ||
        !parse_number(colon + 1, 1, PID_LIMIT, &options->pid_high) ||
        options->pid_high - options->pid_low <= MIN_PID_RANGE)
        die(EXIT_USAGE, "--pids %s:%s: expected LOW:HIGH with LOW + %ld < HIGH <= %ld", text, colon + 1,
            MIN_PID_RANGE, PID_LIMIT);
}

/* Parses argv. On invalid usage, prints a message and exits with status 2. */
static void parse_options(int argc, char **argv, struct init_options *options) {
    static const struct option long_options[] = {
        {"pids", required_argument, NULL, 'p'},    {"first-pid", required_argument, NULL, 'F'},
        {"pid-max", required_argument, NULL, 'm'}, {"pid-file", required_argument, NULL, 'f'},
        {"ready", required_argument, NULL, 'r'},   {"mount-proc", no_argument, NULL, 'M'},
        {"respawn", no_argument, NULL, 'R'},       {"flock-hook", required_argument, NULL, 'L'},
        {"kill-relay", no_argument, NULL, 'K'},    {0},
    };
    long number;
    *options = (struct init_options){.ready_fd = -1};
    for (int option; (option = getopt_long(argc, argv, "+", long_options, NULL)) != -1;) {
        switch (option) {
        case 'p': parse_range(optarg, options); break;
        case 'F':
            if (!parse_number(optarg, 1, PID_LIMIT, &options->pid_first))
                die(EXIT_USAGE, "--first-pid %s: expected a number", optarg);
            break;
        case 'm':
            if (!parse_number(optarg, 301, PID_LIMIT, &options->pid_max))
                die(EXIT_USAGE, "--pid-max %s: expected a number from 301 to %ld", optarg, PID_LIMIT);
            break;
        case 'f': options->pid_file = optarg; break;
        case 'r':
            if (!parse_number(optarg, 0, 1 << 20, &number))
                die(EXIT_USAGE, "--ready %s: expected a descriptor number", optarg);
            options->ready_fd = (int)number;
            break;
        case 'M': options->mount_proc = true; break;
        case 'L': options->flock_hook_file = optarg; break;
        case 'K': options->kill_relay = true; break;
        case 'R': options->respawn = true; break;
        default: exit(EXIT_USAGE);
        }
    }
    if (argv[optind] != NULL) options->command = argv + optind;
    if (options->respawn && options->command == NULL)
        die(EXIT_USAGE, "--respawn requires a command after --");
}

static const char *CURSOR_FILE = "/proc/sys/kernel/ns_last_pid";
static const int TICK_MS = 1000;
/*
 * The longest interval between cursor checks while other processes exist, because a burst of forks can start
 * at any time. At 160 PIDs per millisecond, the reserved half of a range of 32,000 PIDs lasts this long.
 */
static const int BUSY_POLL_INTERVAL_MS = 100;
static const int MIN_POLL_INTERVAL_MS = 5;
/*
 * Exit status that requests a reboot of the namespace. reboot(2) in a PID namespace kills init with SIGHUP,
 * which a shell reports as this status.
 */
static const int REBOOT_STATUS = 128 + SIGHUP;
/* Assume that PIDs may be allocated this many times faster than between the last two checks. */
static const long RATE_SAFETY_FACTOR = 4;

struct init {
    struct init_options options;
    pid_t child;             /* the command; 0: not running */
    sigset_t inherited_mask; /* signal mask to restore for the command */
    int signals;             /* signalfd for SIGCHLD, SIGTERM and SIGHUP */
    long started_ms;         /* when the command was last started */
    long cursor, cursor_ms;  /* the PID cursor at the last check, and the time of that check */
    long next_check_ms;      /* when the next cursor check is due */
};

/*
 * Writes this process's PID as the parent namespace sees it. Must run before the new /proc is mounted, while
 * /proc/self still resolves in the parent namespace.
 */
static void write_pid_file(const char *path) {
    char link[32], text[40];
    ssize_t length = readlink("/proc/self", link, sizeof link - 1);
    if (length <= 0) die(EXIT_REFUSED, "cannot read /proc/self: %m");
    link[length] = '\0';
    snprintf(text, sizeof text, "%s\n", link);
    if (replace_file(path, text) != 0) die(EXIT_REFUSED, "cannot write %s: %m", path);
}

/*
 * Mounts a new /proc, always in a new mount namespace, because the mount would otherwise hide the /proc of
 * other processes. With MS_SLAVE, later mounts propagate into the namespace but never out of it.
 */
static void mount_private_proc(void) {
    if (unshare(CLONE_NEWNS) != 0) die(EXIT_REFUSED, "cannot create a mount namespace: %m");
    if (mount("none", "/", NULL, MS_SLAVE | MS_REC, NULL) != 0)
        die(EXIT_REFUSED, "cannot disable mount propagation to the parent namespace: %m");
    if (mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, NULL) != 0)
        die(EXIT_REFUSED, "cannot mount /proc: %m");
}

/*
 * Tells the agent how guests' locks on directories can reach homefs: the status file contains "hook" or
 * "filter", or does not exist. Most of krg works without either, so a failure is not fatal.
 */
static void start_guest_services(const struct init_options *options) {
    const char *status_file = options->flock_hook_file;
    const bool has_hook = status_file != NULL && attach_flock_hook();
    const bool has_relay = options->kill_relay && start_kill_relay();
    if (status_file == NULL) return;
    if (has_hook || has_relay) replace_file(status_file, has_hook ? "hook" : "filter");
    else unlink(status_file);
}

static void raise_pid_max(long pid_max) {
    static const char *path = "/proc/sys/kernel/pid_max";
    char text[32];
    snprintf(text, sizeof text, "%ld", pid_max);
    if (write_text(path, text) == 0) return;
    int saved_errno = errno;
    /* Before Linux 6.14, pid_max is global to the machine. Accept the current value if it is high enough. */
    if (read_text(path, text, sizeof text) > 0 && strtol(text, NULL, 10) >= pid_max) return;
    die(EXIT_REFUSED, "cannot set pid_max to %ld: %s", pid_max, strerror(saved_errno));
}

/* kill(-1, 0) addresses every process except PID 1, so ESRCH means that no other process exists. */
static bool is_only_process(void) {
    return kill(-1, 0) != 0 && errno == ESRCH;
}

/* Returns the time of the next cursor check. The faster PIDs are allocated, the sooner the check is due. */
static long next_check_time(const struct init *init, long cursor, long pids_left, long now) {
    long used = cursor - init->cursor, elapsed = now - init->cursor_ms;
    long max_wait_ms = is_only_process() ? TICK_MS : BUSY_POLL_INTERVAL_MS;
    if (init->cursor_ms == 0 || used <= 0) return now + max_wait_ms;
    long wait = pids_left * (elapsed > 0 ? elapsed : 1) / (RATE_SAFETY_FACTOR * used);
    return now + (wait < MIN_POLL_INTERVAL_MS ? MIN_POLL_INTERVAL_MS
                  : wait > max_wait_ms        ? max_wait_ms
                                              : wait);
}

/*
 * Resets the PID cursor to the start of the range when the cursor has left the lower half of the range.
 * Returns -1 with errno set if the cursor cannot be read or written.
 */
static int keep_cursor_in_range(struct init *init) {
    char text[32];
    long low = init->options.pid_low, high = init->options.pid_high, now = now_ms();
    init->next_check_ms = now + BUSY_POLL_INTERVAL_MS;
    if (read_text(CURSOR_FILE, text, sizeof text) <= 0) return -1;
    long cursor = strtol(text, NULL, 10);
    bool in_range = cursor >= low && high - cursor >= (high - low) / 2;
    init->next_check_ms = next_check_time(init, cursor >= low && cursor <= high ? cursor : high,
                                          high - (in_range ? cursor : low), now);
    init->cursor = in_range ? cursor : low;
    init->cursor_ms = now;
    if (in_range) return 0;
    snprintf(text, sizeof text, "%ld", low);
    return write_text(CURSOR_FILE, text);
}

static void check_cursor_if_due(struct init *init) {
    if (init->options.pid_low != 0 && now_ms() >= init->next_check_ms) keep_cursor_in_range(init);
}

static void set_cursor(long pid) {
    char text[32];
    snprintf(text, sizeof text, "%ld", pid);
    if (write_text(CURSOR_FILE, text) != 0) die(EXIT_REFUSED, "cannot set the PID cursor to %ld: %m", pid);
}

static void run_command(struct init *init) {
    init->started_ms = now_ms();
    pid_t child = fork();
    if (child < 0) {
        warn("cannot fork for %s: %m", init->options.command[0]);
        return;
    }
    if (child > 0) {
        init->child = child;
        return;
    }
    setsid();
    sigprocmask(SIG_SETMASK, &init->inherited_mask, NULL);
    execvp(init->options.command[0], init->options.command);
    warn("cannot run %s: %m", init->options.command[0]);
    _exit(errno == ENOENT ? 127 : 126);
}

/* Guests can produce zombies faster than they are reaped, so the loop also keeps checking the cursor. */
static void reap_all(struct init *init) {
    for (;;) {
        int status;
        check_cursor_if_due(init);
        pid_t exited = waitpid(-1, &status, WNOHANG);
        if (exited < 0 && errno == EINTR) continue;
        if (exited <= 0) return;
        if (exited != init->child) continue;
        init->child = 0;
        /* A command that was killed cannot report its own failure. */
        if (WIFSIGNALED(status))
            warn("%s was killed by signal %d", init->options.command[0], WTERMSIG(status));
    }
}

/*
 * Returns when to restart the command, or LONG_MAX for never. With --respawn, the command restarts as soon as
 * it exits, but at most once per second.
 */
static long respawn_ms(const struct init *init) {
    return init->options.respawn && init->child == 0 ? init->started_ms + TICK_MS : LONG_MAX;
}

static long next_deadline_ms(const struct init *init) {
    long respawn = respawn_ms(init);
    return init->options.pid_low != 0 && init->next_check_ms < respawn ? init->next_check_ms : respawn;
}

static void run_due_timers(struct init *init) {
    check_cursor_if_due(init);
    if (now_ms() >= respawn_ms(init)) run_command(init);
}

static void report_ready(int fd) {
    if (fd < 0) return;
    if (write(fd, "R", 1) != 1) warn("cannot write to the --ready descriptor: %m");
    if (fd > 2) close(fd);
}

static void handle_signals(struct init *init) {
    struct signalfd_siginfo info;
    while (read(init->signals, &info, sizeof info) == (ssize_t)sizeof info) {
        if (info.ssi_signo == SIGTERM) exit(0);
        if (info.ssi_signo == SIGHUP) exit(REBOOT_STATUS);
    }
    reap_all(init);
}

_Noreturn static void run(struct init *init) {
    struct pollfd pollfds = {.fd = init->signals, .events = POLLIN};
    for (;;) {
        run_due_timers(init);
        long due = next_deadline_ms(init), remaining_ms = due - now_ms();
        poll_with_kill_relay(pollfds, due == LONG_MAX ? -1 : remaining_ms > 0 ? (int)remaining_ms : 0);
        handle_signals(init);
    }
}

/* Blocks all signals permanently, so that no default signal action can affect PID 1. */
static void open_signalfd(struct init *init) {
    sigset_t all, handled;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &init->inherited_mask);
    sigemptyset(&handled);
    sigaddset(&handled, SIGCHLD);
    sigaddset(&handled, SIGTERM);
    sigaddset(&handled, SIGHUP);
    init->signals = signalfd(-1, &handled, SFD_CLOEXEC | SFD_NONBLOCK);
    if (init->signals < 0) die(EXIT_REFUSED, "cannot create a signalfd: %m");
}

int main(int argc, char **argv) {
    static struct init init;
    program_name = "krg-init";
    parse_options(argc, argv, &init.options);
    if (getpid() != 1)
        die(EXIT_REFUSED, "must be the first process of a PID namespace (unshare --pid --fork)");
    open_signalfd(&init);
    if (init.options.ready_fd > 2 && fcntl(init.options.ready_fd, F_SETFD, FD_CLOEXEC) != 0)
        die(EXIT_USAGE, "--ready %d: no such descriptor", init.options.ready_fd);
    /* Before the PID file, which admits guests. */
    start_guest_services(&init.options);
    if (init.options.pid_file != NULL) write_pid_file(init.options.pid_file);
    if (init.options.mount_proc) mount_private_proc();
    if (init.options.pid_max != 0) raise_pid_max(init.options.pid_max);
    if (init.options.pid_low != 0 && keep_cursor_in_range(&init) != 0)
        die(EXIT_REFUSED, "cannot set the PID cursor to %ld: %m", init.options.pid_low);
    if (init.options.pid_first != 0) set_cursor(init.options.pid_first);
    if (chdir("/") != 0) die(EXIT_REFUSED, "cannot change to /: %m");
    if (init.options.command != NULL) run_command(&init);
    report_ready(init.options.ready_fd);
    run(&init);
}
