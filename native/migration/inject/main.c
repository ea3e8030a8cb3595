/*
 * krg-inject: uses ptrace to make a frozen process execute krg-deputy. The home agent runs krg-inject after a
 * process has migrated away, so that the deputy (a relay) keeps the PID, the parent and the descriptors of
 * the original process.
 *
 * Either the execve succeeds, or the process is rolled back and stays frozen. After a timeout, the process
 * stays in the injected code instead. In all cases, the original program executes no instruction of its own.
 *
 *   krg-inject --pid PID --procs CGROUP_PROCS [--stay CGROUP_PROCS] [--holder CGROUP_PROCS]
 *              [--start TICKS] [--owner UID:GID]
 *              [--wake] [--stopped] --exec PATH [--env NAME[=VALUE]]... -- ARGV...
 *
 * --env NAME takes the value from krg-inject's own environment, which other users cannot read.
 *
 * The user can kill the frozen process at any time, and start a privileged program under the same PID.
 * --start and --owner identify the process, and are verified once ptrace holds the process.
 *
 * With --holder, krg-inject first creates a process that keeps the old memory alive for post-copy, and prints
 * that process's PID. The exit status is 1 after a rollback, 3 if the memory holder could not be created, or
 * 4 if the process no longer has only its owner's privileges. A failure after the execve cannot be rolled
 * back, and causes only a warning on standard error.
 */
#include "migration/inject/inject.h"

#include "base/files/text-files.h"
#include "base/process/cgroup-files.h"
#include "base/process/proc.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/tracing/traced-process.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <limits.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

/*
 * An injection takes milliseconds. The timeout keeps a thread that is stuck in the kernel from blocking
 * krg-inject forever.
 */
static const unsigned INJECT_TIMEOUT_S = 15;
/* For a deputy that must be stopped. On an overloaded node, each of its ptrace stops waits for a CPU. */
static const unsigned STARTUP_TIMEOUT_S = 5;
static const long ALARM_REPEAT_US = 100000;
enum { EXIT_NO_HOLDER = 3, EXIT_PRIVILEGED = 4 };

/* Returns the entry NAME=VALUE of this process's environment. Exits if the variable is not set. */
static char *inherited_variable(const char *name) {
    char *value = getenv(name);
    if (value == NULL) die(EXIT_USAGE, "--env %s: the variable is not set", name);
    return value - strlen(name) - 1;
}

/* Parses argv. On invalid usage, prints a message and exits with status 2. */
static void parse_options(int argc, char **argv, struct inject_options *options) {
    static const struct option long_options[] = {
        {"pid", required_argument, NULL, 'p'},
        {"procs", required_argument, NULL, 'g'},
        {"holder", required_argument, NULL, 'h'},
        {"exec", required_argument, NULL, 'x'},
        {"env", required_argument, NULL, 'e'},
        {"wake", no_argument, NULL, 'w'},
        {"stopped", no_argument, NULL, 's'},
        {"stay", required_argument, NULL, 't'},
        {"start", required_argument, NULL, 'b'},
        {"owner", required_argument, NULL, 'o'},
        {0},
    };
    int variables = 0;
    long number;
    *options = (struct inject_options){.start_ticks = -1, .uid = -1, .gid = -1};
    for (int option; (option = getopt_long(argc, argv, "+", long_options, NULL)) != -1;) {
        switch (option) {
        case 'p':
            if (!parse_number(optarg, 2, 4194304, &number))
                die(EXIT_USAGE, "--pid %s: expected a PID", optarg);
            options->pid = (pid_t)number;
            break;
        case 'b':
            if (!parse_number(optarg, 0, LONG_MAX, &options->start_ticks))
                die(EXIT_USAGE, "--start %s: expected a number of clock ticks", optarg);
            break;
        case 'o':
            if (sscanf(optarg, "%ld:%ld", &options->uid, &options->gid) != 2)
                die(EXIT_USAGE, "--owner %s: expected UID:GID", optarg);
            break;
        case 'g': options->run_cgroup_procs = optarg; break;
        case 't': options->final_cgroup_procs = optarg; break;
        case 'h': options->holder_cgroup_procs = optarg; break;
        case 'x': options->path = optarg; break;
        case 'w': options->wake = true; break;
        case 's': options->was_stopped = true; break;
        case 'e':
            if (variables == MAX_VARIABLES)
                die(EXIT_USAGE, "too many --env options (limit %d)", MAX_VARIABLES);
            options->environment[variables++] =
                strchr(optarg, '=') != NULL ? optarg : inherited_variable(optarg);
            break;
        default: exit(EXIT_USAGE);
        }
    }
    if (options->pid == 0) die(EXIT_USAGE, "--pid is required");
    if (options->path == NULL) die(EXIT_USAGE, "--exec is required: specify the path of the program");
    if (options->run_cgroup_procs == NULL)
        die(EXIT_USAGE, "--procs is required: specify the cgroup.procs file of a cgroup that is not frozen");
    if (argv[optind] == NULL) die(EXIT_USAGE, "missing program arguments after --");
    options->arguments = argv + optind;
}

struct injection {
    struct inject_options options;
    struct tracee tracee;
    int memory, pidfd;
    struct payload payload;
    char cgroups[8192]; /* the original contents of /proc/PID/cgroup */
    pid_t holder;       /* the memory holder; 0: not requested or not yet created; -1: failed */
    bool is_privileged; /* the process has other credentials, or runs a privileged program */
    bool left_frozen_cgroup;
    bool leader_lost; /* control of the main thread was lost, so its memory must not be changed */
    bool stop_pending;
    bool wake; /* the process was stopped by a signal and must be continued */
};

static struct user_regs_struct leader_registers(const struct injection *injection) {
    return stub_registers(&injection->tracee.threads[0].registers, &injection->payload.call);
}

/*
 * Points every thread into the stub, the machine code that payload.c wrote into the process. From here on,
 * the original program cannot resume even if krg-inject dies: the main thread would call execve and the other
 * threads would sleep. With --holder, the main thread also sleeps until the memory holder exists.
 */
static bool redirect_threads(const struct injection *injection) {
    bool exec_directly = injection->options.holder_cgroup_procs == NULL;
    for (int i = 0; i < injection->tracee.count; i++) {
        const struct thread *thread = &injection->tracee.threads[i];
        struct user_regs_struct registers =
            i == 0 && exec_directly ? leader_registers(injection)
                                    : idle_registers(&thread->registers, injection->payload.call.code);
        if (!set_registers(thread->tid, &registers)) return false;
    }
    return true;
}

static bool move_to_cgroup(const char *cgroup_procs, pid_t pid) {
    char text[32];
    snprintf(text, sizeof text, "%d", pid);
    return write_text(cgroup_procs, text) == 0 || fail("cannot move process %d to %s: %m", pid, cgroup_procs);
}

static bool leave_frozen_cgroup(struct injection *injection) {
    /*
     * Set the flag only after the move succeeds, because the rollback cannot run the stub in a process that
     * is still frozen.
     */
    injection->left_frozen_cgroup =
        move_to_cgroup(injection->options.run_cgroup_procs, injection->options.pid);
    return injection->left_frozen_cgroup;
}

static bool preserve_memory(struct injection *injection) {
    if (injection->options.holder_cgroup_procs == NULL) return true;
    injection->holder =
        create_memory_holder(&injection->tracee, &injection->payload, injection->options.holder_cgroup_procs,
                             &injection->stop_pending);
    return injection->holder > 0;
}

/*
 * Clears the robust futex lists and points the main thread at execve. The program keeps running on another
 * node, so the mutexes that it holds in shared memory must not be marked as abandoned.
 */
static bool prepare_exec(struct injection *injection) {
    if (!clear_exit_futexes(&injection->tracee, &injection->payload, &injection->stop_pending)) return false;
    struct user_regs_struct registers = leader_registers(injection);
    return set_registers(injection->options.pid, &registers);
}

static bool run_exec(struct injection *injection) {
    struct user_regs_struct after;
    switch (run_leader(&injection->tracee, &injection->stop_pending)) {
    case OUTCOME_EXECUTED: injection->tracee.count = 1; return true;
    case OUTCOME_IDLE:
        if (ptrace(PTRACE_GETREGS, injection->options.pid, NULL, &after) != 0)
            return fail("cannot read the registers: %m");
        return fail("cannot execute %s: %s", injection->options.path, strerror(stub_error(&after)));
    default: injection->leader_lost = true; return false;
    }
}

static void add_variable(struct inject_options *options, char *variable) {
    int count = 0;
    while (options->environment[count] != NULL) count++;
    options->environment[count] = variable;
}

static bool is_expected_process(struct injection *injection) {
    const struct inject_options *options = &injection->options;
    char status[4096], ids[256];
    const long uid = options->uid, gid = options->gid;
    struct process_handle process;
    const struct process_ref ref = {.pid = options->pid,
                                    .start_ticks = options->start_ticks >= 0 ? options->start_ticks
                                                                             : read_start_ticks(options->pid),
                                    .uid = uid < 0 ? 0 : (uid_t)uid};
    /* The IDs alone do not reveal file capabilities, or a setuid program that has dropped its privileges. */
    if (!open_process(&process, ref)) {
        injection->is_privileged = errno == EPERM;
        return false;
    }
    close_process(&process);
    snprintf(ids, sizeof ids, "\nUid:\t%ld\t%ld\t%ld\t%ld\nGid:\t%ld\t%ld\t%ld\t%ld\n", uid, uid, uid, uid,
             gid, gid, gid, gid);
    if (uid < 0) return true;
    if (read_proc(options->pid, "status", status, sizeof status) <= 0)
        return fail("process %d has exited", options->pid);
    injection->is_privileged = strstr(status, ids) == NULL;
    return !injection->is_privileged || fail("process %d has changed its credentials", options->pid);
}

static bool inject(struct injection *injection) {
    pid_t pid = injection->options.pid;
    if (read_proc(pid, "cgroup", injection->cgroups, sizeof injection->cgroups) <= 0)
        return fail("process %d does not exist", pid);
    /* The first check merely spares another process the stop. */
    if (!is_expected_process(injection) || !seize_all(&injection->tracee, pid) ||
        !is_expected_process(injection))
        return false;
    if ((injection->pidfd = pidfd_open(pid)) < 0) return fail("cannot open process %d: %m", pid);
    injection->memory = open_memory(pid);
    if (injection->memory < 0) return false;
    injection->wake = injection->options.wake && injection->tracee.stopped;
    if (injection->wake) add_variable(&injection->options, "KRG_WOKEN=1");
    return install_payload(&injection->payload, &injection->options, injection->memory) &&
           block_signals(&injection->tracee) && redirect_threads(injection) &&
           leave_frozen_cgroup(injection) && preserve_memory(injection) && prepare_exec(injection) &&
           run_exec(injection);
}

/* Sets FD_CLOEXEC again on the descriptors from which the stub cleared the flag for the failed execve. */
static void restore_cloexec(struct injection *injection) {
    struct stub_call call = injection->payload.call;
    bool ignored;
    if (injection->payload.descriptors[0] < 0 || !injection->left_frozen_cgroup) return;
    call.path = 0;
    call.close_on_exec = FD_CLOEXEC;
    struct user_regs_struct registers = stub_registers(&injection->tracee.threads[0].registers, &call);
    if (set_registers(injection->options.pid, &registers)) run_leader(&injection->tracee, &ignored);
}

static void return_to_cgroups(const struct injection *injection) {
    char path[PATH_MAX], current[8192];
    char *rest = strdup(injection->cgroups);
    if (rest == NULL || read_proc(injection->options.pid, "cgroup", current, sizeof current) <= 0) return;
    for (char *line = strsep(&rest, "\n"); line != NULL; line = strsep(&rest, "\n"))
        if (*line != '\0' && !has_line(current, line) && cgroup_procs_path(line, path, sizeof path))
            move_to_cgroup(path, injection->options.pid);
}

/*
 * Restores the memory, threads, descriptor flags and cgroups of the process, but does not undo
 * clear_exit_futexes(). All threads are stopped under ptrace when the process returns to the frozen cgroup,
 * so the threads are frozen as soon as they are detached.
 *
 * A process that is out of control stays where it is, because another process could have taken its PID. Such
 * a process can run only the stub.
 */
static void roll_back(struct injection *injection) {
    kill_memory_holder();
    if (!injection->leader_lost) restore_cloexec(injection);
    if (injection->left_frozen_cgroup) {
        if (is_pid_pinned(&injection->tracee)) return_to_cgroups(injection);
        else injection->leader_lost = true;
    }
    if (!injection->leader_lost) {
        remove_payload(&injection->payload, injection->memory);
        restore_threads(&injection->tracee);
    }
    detach_all(&injection->tracee);
}

static void on_alarm(int signal_number) {
    (void)signal_number;
}

/* Runs a deputy that must be stopped until its first ppoll(2). A stopped deputy could not start listening. */
static void wait_until_listening(struct injection *injection) {
    const long long deadline_ms = now_ms() + STARTUP_TIMEOUT_S * 1000LL;
    /* The alarm repeats, because an alarm that arrives just before a wait does not interrupt that wait. */
    const struct itimerval alarms = {.it_value.tv_sec = STARTUP_TIMEOUT_S,
                                     .it_interval.tv_usec = ALARM_REPEAT_US};
    setitimer(ITIMER_REAL, &alarms, NULL);
    clear_failure();
    const bool is_listening = run_until_ppoll(&injection->tracee, deadline_ms, &injection->stop_pending);
    alarm(INJECT_TIMEOUT_S); /* replaces the repeating alarm */
    if (!is_listening)
        warn("%s; the agent cannot connect to the deputy while the deputy is stopped", failure());
}

/* Detaches from the new deputy and gives the deputy the correct stop state. */
static void release_deputy(struct injection *injection) {
    if (injection->wake) {
        /* The deputy discards this signal. In the thread's own queue, it does not merge with a user's
         * SIGCONT. */
        syscall(SYS_tgkill, injection->options.pid, injection->options.pid, SIGCONT);
    } else if (injection->stop_pending || injection->tracee.stopped) {
        wait_until_listening(injection);
        if (injection->stop_pending && !is_signal_pending(injection->options.pid, SIGCONT))
            signal_pidfd(injection->pidfd, SIGSTOP, false);
    } else if (injection->options.was_stopped && !is_signal_pending(injection->options.pid, SIGTSTP)) {
        /*
         * The process was continued after the dump. The deputy forwards this SIGCONT to the migrated copy,
         * which is still stopped. CRIU also counts a process with a pending SIGTSTP as stopped. A SIGCONT
         * would have discarded that signal.
         */
        signal_pidfd(injection->pidfd, SIGCONT, false);
    }
    /* The agent moves a deputy that is left behind. */
    if (injection->options.final_cgroup_procs != NULL && is_pid_pinned(&injection->tracee))
        move_to_cgroup(injection->options.final_cgroup_procs, injection->options.pid);
    ptrace(PTRACE_DETACH, injection->options.pid, NULL, NULL);
}

/*
 * Blocks signals so that only SIGKILL can interrupt krg-inject midway, and sets an alarm so that no wait
 * blocks forever.
 */
static void set_up_signals(void) {
    struct sigaction action = {.sa_handler = on_alarm};
    sigset_t blocked;
    sigfillset(&blocked);
    sigdelset(&blocked, SIGALRM);
    sigprocmask(SIG_SETMASK, &blocked, NULL);
    sigaction(SIGALRM, &action, NULL);
    alarm(INJECT_TIMEOUT_S);
}

int main(int argc, char **argv) {
    static struct injection injection = {.memory = -1};
    program_name = "krg-inject";
    parse_options(argc, argv, &injection.options);
    set_up_signals();
    if (!inject(&injection)) {
        alarm(INJECT_TIMEOUT_S);
        bool holder_failed = injection.holder < 0;
        roll_back(&injection);
        if (injection.is_privileged) die(EXIT_PRIVILEGED, "%s", failure());
        die(holder_failed ? EXIT_NO_HOLDER : EXIT_REFUSED, "%s", failure());
    }
    if (injection.holder > 0) {
        remove_payload(&injection.payload, injection.memory); /* restore the memory that the holder keeps */
        printf("%d\n", injection.holder);
    }
    release_deputy(&injection);
    return 0;
}
