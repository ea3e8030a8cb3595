/*
 * krg-restart: restores a checkpointed program with CRIU, as a child of this process and connected to this
 * process's streams and terminal. Afterwards krg-restart acts as a proxy that forwards signals and passes on
 * the program's exit status (base/process/child-proxy.h, caller.c). The agent authorizes the restart and
 * supplies the arguments; plan.c describes them.
 *
 *   krg-restart ask PID VERSION
 *   krg-restart [--mark=PATH] [--file=PATH]... PLAN... -- CRIU [ARGS...]
 *
 * An ordinary user runs the first form, which requests that the agent run the second form as root (caller.c).
 * If root runs the second form for a user's program, the program gets only relayed streams (caller.c).
 * The images directory is a copy made for this restart, and is removed afterwards.
 */
#include "base/files/text-files.h"
#include "base/io/status-line.h"
#include "base/process/cgroup-files.h"
#include "base/process/proc.h"
#include "base/process/process-handle.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/common/reset-socket.h"
#include "migration/common/restart-report.h"
#include "migration/common/root-opened-file.h"
#include "migration/criu/criu-worker.h"
#include "migration/criu/user-credentials.h"
#include "migration/restart/criu-reader.h"
#include "migration/restart/restart.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <grp.h>
#include <libgen.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

enum {
    STANDARD_STREAMS = 3,
    MAX_ANCESTORS = 4096,
    USER_CRIU_TIMEOUT_MS = 3600000, /* a user can stop CRIU, and CRIU has a capability */
    MAX_OPEN_DIRECTORIES = 16       /* for nftw(3) */
};

/* The descriptors of the files in `RestartPlan.root_opened`. */
static int root_opened_fds[MAX_ROOT_OPENED];

/* Returns a socket whose peer is closed, which tells the program that its original peer is gone. */
static int hung_up_socket(void) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) return -1;
    close(pair[1]);
    return pair[0];
}

/* Returns the descriptor of this process that replaces the program's original stream. */
static int substitute_fd(const RestartStream *stream) {
    if (strcmp(stream->kind, "tty") == 0) return find_terminal_fd();
    if (stream->original_fd >= 0 && stream->original_fd < STANDARD_STREAMS) return stream->original_fd;
    if (strcmp(stream->kind, "sock") == 0) return hung_up_socket();
    return strcmp(stream->direction, "in") == 0 ? 0 : 1;
}

static void open_missing_streams(void) {
    for (int fd = 0; fd < STANDARD_STREAMS; fd++)
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR) != fd)
            die(EXIT_REFUSED, "cannot open /dev/null: %m");
}

/* nftw callback that removes one entry of the images directory. */
static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *position) {
    (void)status, (void)type, (void)position;
    remove(path);
    return 0;
}

static void remove_images(const char *images) {
    char parent_dir[PATH_MAX]; /* exists only to contain the images */
    nftw(images, remove_entry, MAX_OPEN_DIRECTORIES, FTW_DEPTH | FTW_PHYS);
    snprintf(parent_dir, sizeof parent_dir, "%s", images);
    rmdir(dirname(parent_dir));
}

/* A user may pass any terminal, but gets only the terminal of this process's own session (caller.c). */
static bool may_take_terminal(const struct plan *plan, int terminal) {
    return plan->caller == 0 || tcgetsid(terminal) == getsid(0);
}

static void check_terminal(const struct plan *plan) {
    int terminal = find_terminal_fd();
    if (plan->message->is_leader && terminal >= 0 && !may_take_terminal(plan, terminal)) {
        remove_images(plan->criu.images_dir);
        die(EXIT_REFUSED,
            "process %d was the session leader of its terminal: restart it in the foreground of a terminal, not in a pipeline",
            plan->message->pid);
    }
    for (size_t i = 0; i < plan->message->n_streams; i++)
        if (strcmp(plan->message->streams[i]->kind, "tty") == 0 && terminal < 0) {
            remove_images(plan->criu.images_dir);
            die(EXIT_REFUSED, "process %d had a terminal: restart it from a terminal, or under script(1)",
                plan->message->pid);
        }
}

static void open_files(const struct plan *plan) {
    for (size_t i = 0; i < plan->message->n_root_opened; i++) {
        if ((root_opened_fds[i] = reopen_root_opened(plan->message->root_opened[i], NULL)) >= 0) continue;
        remove_images(plan->criu.images_dir);
        die(EXIT_REFUSED, "cannot restart process %d: %s", plan->message->pid, failure());
    }
}

static bool place_streams(const struct plan *plan) {
    close_at_exec_from(STANDARD_STREAMS);
    for (size_t i = 0; i < plan->message->n_root_opened; i++)
        if (dup2(root_opened_fds[i], plan->message->root_opened[i]->fd) < 0) return false;
    for (size_t i = 0; i < plan->message->n_streams; i++)
        if (dup2(substitute_fd(plan->message->streams[i]), plan->message->streams[i]->fd) < 0) return false;
    /*
     * If the program is not a session leader, CRIU takes the terminal from its standard input. CRIU's
     * messages go to its log file.
     */
    int terminal = find_terminal_fd(), null_fd = open("/dev/null", O_RDWR | O_CLOEXEC);
    return dup2(terminal < 0 ? null_fd : terminal, 0) == 0 && dup2(null_fd, 1) == 1 && dup2(null_fd, 2) == 2;
}

/*
 * Detaches the terminal from its current session. CRIU running as root can steal a terminal for the program's
 * session, but CRIU running as a user can acquire only a terminal that has no session.
 *
 * The descriptor may differ from that of check_terminal(), because the user can hang up a terminal at any
 * time.
 */
static void release_terminal(const struct plan *plan) {
    int terminal = find_terminal_fd();
    if (terminal < 0 || !may_take_terminal(plan, terminal)) return;
    pid_t child = fork();
    if (child == 0) {
        setsid();
        ioctl(terminal, TIOCSCTTY, 1);
        ioctl(terminal, TIOCNOTTY);
        _exit(0);
    }
    while (waitpid(child, NULL, 0) < 0 && errno == EINTR) continue;
}

static const char *enter_criu_credentials(const struct plan *plan) {
    if (plan->message->criu->preload == NULL || setenv("LD_PRELOAD", plan->message->criu->preload, 1) != 0)
        return "cannot load krg-ctty.so";
    if (plan->criu.user == NULL) return NULL;
    if (plan->message->is_leader) release_terminal(plan);
    return enter_criu_context(&plan->criu);
}

/*
 * Moves this process and its session leader (caller.c) into the cgroup of the requesting user, if any. The
 * user may be able to freeze or kill that cgroup, so all steps that need root must have finished.
 */
static void join_caller_cgroup(const struct plan *plan) {
    char path[PATH_MAX], leader[16];
    const RestartCaller *caller = plan->message->caller;
    if (caller == NULL) return;
    snprintf(path, sizeof path, "%s/cgroup.procs", caller->cgroup);
    snprintf(leader, sizeof leader, "%d", getppid());
    if (write_text(path, leader) != 0 || join_cgroup(caller->cgroup) != 0)
        warn("cannot join %s: %m", caller->cgroup);
}

/* `log` receives the log of a user's CRIU. Root's CRIU writes to a file. */
static pid_t start_criu(const struct plan *plan, int *parent_end, int *log) {
    int child_end, log_ends[2] = {-1, -1};
    if (!plan->criu.is_root && !open_criu_log(&plan->criu, log_ends))
        die(EXIT_REFUSED, "cannot create the log: %m");
    *log = log_ends[0];
    if (!swrk_pair(parent_end, &child_end)) die(EXIT_REFUSED, "cannot create a socket: %m");
    pid_t criu = plan->message->directory_fd > 0 ? fork_sharing_cwd() : fork();
    if (criu < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (criu == 0) {
        const RestartCaller *caller = plan->message->caller;
        const char *problem = guard_user_restore(&plan->criu, USER_CRIU_TIMEOUT_MS);
        if (problem == NULL && caller != NULL && join_cgroup(caller->cgroup) != 0)
            problem = "cannot join your cgroup";
        /* The cgroup determines the program's limits, its krg capabilities and its node set. */
        if (problem == NULL && plan->message->cgroup != NULL && join_cgroup(plan->message->cgroup) != 0)
            problem = "cannot join the program's cgroup";
        umask(022);
        join_new_keyring();
        if (problem == NULL) problem = enter_criu_credentials(plan);
        if (problem != NULL) warn("%s: %m", problem);
        if (problem == NULL && place_streams(plan)) {
            if (log_ends[1] >= 0) dup2(log_ends[1], STDERR_FILENO);
            reset_signals();
            swrk_exec(plan->command, child_end);
        }
        _exit(127);
    }
    close(child_end);
    if (log_ends[1] >= 0) close(log_ends[1]);
    return criu;
}

/*
 * Changes to the program's working directory. CRIU shares its working directory with this process
 * (fork_sharing_cwd), so the process that CRIU creates next starts there too.
 */
static void enter_directory(const struct plan *plan) {
    for (size_t i = 0; i < plan->message->n_root_opened; i++)
        if (plan->message->root_opened[i]->fd == plan->message->directory_fd &&
            fchdir(root_opened_fds[i]) != 0)
            warn("cannot enter the process's working directory: %m");
}

/*
 * Drops root. From here on, the kernel checks every operation against the credentials of the program's user.
 */
static void switch_to_program_user(const struct plan *plan) {
    if (!switch_to_user(plan->criu.user)) die(EXIT_REFUSED, "cannot switch to the user's credentials: %m");
    /* write_as_stream_owner() is no longer needed, and the allowlists forbid its system calls. */
    if (plan->message->report_fd == 0) error_writer = NULL;
}

static const struct user_credentials *stream_owner;

/*
 * Writes a message with the credentials of the user who has supplied standard error. Root's write would
 * ignore disk quotas, keep a file's setuid bit, and identify root to the peer of a socket. After a warning,
 * this process still needs root, so a child writes the warning.
 */
static void write_as_stream_owner(const char *message, bool is_fatal) {
    if (geteuid() != 0) return write_error_line(message);
    const pid_t child = is_fatal ? 0 : fork();
    if (child == 0 && switch_to_user(stream_owner)) write_error_line(message);
    if (child == 0 && !is_fatal) _exit(0);
    while (child > 0 && waitpid(child, NULL, 0) < 0 && errno == EINTR) continue;
}

/* Replaces the standard streams with those of the requesting user. Returns false if the restart must end. */
static bool use_caller_streams(const struct plan *plan) {
    if (plan->criu.user == NULL) return false;
    stream_owner = plan->criu.user;
    error_writer = write_as_stream_owner;
    return adopt_caller_streams(plan->caller);
}

/* Rolls back the program's files to the checkpoint, in a child process that runs as the program's user. */
static bool roll_back_as_user(const struct plan *plan) {
    if (plan->message->n_truncations + plan->message->n_rollbacks == 0 || plan->criu.user == NULL)
        return true;
    pid_t child = fork();
    if (child == 0) {
        const RestartCaller *caller = plan->message->caller;
        open_checkpoint_copies(plan->message);
        if (caller != NULL && join_cgroup(caller->cgroup) != 0)
            die(EXIT_REFUSED, "cannot join %s: %m", caller->cgroup);
        switch_to_program_user(plan);
        confine_rollback();
        if (roll_back_files(plan->message)) _exit(0);
        report_rollback_obstacle(failure());
        _exit(EXIT_REFUSED);
    }
    int status = -1;
    while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR) continue;
    if (status != 0) report_rollback_obstacle("the rollback did not finish");
    return status == 0;
}

/*
 * Waits for CRIU's next message, and shows the progress meanwhile unless `start_ms` is 0. The line is erased
 * on return. Returns the result of poll(2).
 */
static int await_criu(int socket, const struct plan *plan, long long start_ms) {
    static const int START_DELAY_MS = 1000, REFRESH_INTERVAL_MS = 500; /* as in cli/in-agent/progress.ts */
    struct pollfd poll_entry = {.fd = socket, .events = POLLIN};
    int ready;
    while ((ready = poll(&poll_entry, 1, start_ms == 0 ? -1 : REFRESH_INTERVAL_MS)) == 0)
        if (now_ms() - start_ms >= START_DELAY_MS)
            show_restore_progress(plan->message->pid, now_ms() - start_ms);
    show_status("");
    return ready;
}

/*
 * Whether the process or thread descends from this process, and thus belongs to the restore. Root must check
 * every PID before acting on it, because the user's CRIU need not have created the PIDs of the checkpoint.
 */
static bool is_restored(pid_t pid) {
    char text[1024];
    for (int i = 0; i < MAX_ANCESTORS && pid > 1; i++) {
        const char *fields = read_stat(pid, text, sizeof text);
        if (fields == NULL || sscanf(fields, "%*c %d", &pid) != 1) return false;
        if (pid == getpid()) return true;
    }
    return false;
}

/*
 * Whether `pid` is an unreaped child of this process. Only such a process keeps its PID until this process
 * has seen its exit, so root may signal no other process by number. waitid(2) would prove nothing,
 * because any descendant can make itself a tracee of this process. The pidfd excludes a thread's ID.
 */
static bool is_own_child(pid_t pid) {
    char text[1024];
    pid_t parent = 0;
    const int pidfd = pidfd_open(pid);
    if (pidfd < 0) return false;
    const char *fields = read_stat(pid, text, sizeof text);
    const bool is_child = fields != NULL && sscanf(fields, "%*c %d", &parent) == 1 && parent == getpid() &&
                          signal_pidfd(pidfd, 0, false);
    close(pidfd);
    return is_child;
}

/* Resets the socket if its process belongs to the restore and has only its user's privileges. */
static void reset_lost_socket(const struct plan *plan, const LostSocket *lost) {
    struct process_handle process;
    struct process_ref ref = {.pid = lost->pid, .uid = plan->criu.is_root ? 0 : plan->criu.user->uid};
    ref.start_ticks = read_start_ticks(ref.pid);
    if (!is_restored(ref.pid) || !open_process(&process, ref)) return;
    int fd = copy_process_descriptor(&process, lost->fd);
    if (fd >= 0) reset_socket(fd);
    if (fd >= 0) close(fd);
    close_process(&process);
}

static bool is_restored_thread(pid_t tid, const void *unused) {
    (void)unused;
    return is_restored(tid);
}

/* Performs the steps of the restore that need root. */
static void finish_as_root(const struct plan *plan) {
    for (size_t i = 0; i < plan->message->n_scheduling; i++)
        apply_sched_attributes(plan->message->scheduling[i], is_restored_thread, NULL);
    for (size_t i = 0; i < plan->message->n_lost_sockets; i++)
        reset_lost_socket(plan, plan->message->lost_sockets[i]);
}

/* Answers CRIU's notifications until the restore ends. Returns true if CRIU reports success. */
static bool drive_criu(int socket, const struct criu_reader *reader, const struct plan *plan) {
    struct criu_response response;
    /* A job's automatic restart has no reader for the progress. */
    long long start_ms = plan->message->report_fd == 0 ? now_ms() : 0;
    bool is_paused = false;
    for (;;) {
        if (await_criu(reader->socket, plan, start_ms) < 0 && errno == EINTR) continue;
        if (!receive_criu_response(reader, &response)) return false;
        if (response.type != CRIU_NOTIFY) return response.success && is_paused;
        if (strcmp(response.stage, "pre-restore") == 0) enter_directory(plan);
        /*
         * The program is restored but has not run, so it gets the terminal before it can access the terminal.
         * Its files are rolled back only now, because a program that failed to restore would never write the
         * discarded data again.
         */
        if (strcmp(response.stage, "post-restore") == 0) {
            start_ms = 0; /* the terminal is about to become the program's */
            if (is_paused || !is_own_child(plan->message->pid)) return false;
            is_paused = true;
            if (!roll_back_as_user(plan)) return false;
            finish_as_root(plan);
            give_terminal_to(plan->message->pid);
            /* Leave the program's directory, or CRIU, which shares our cwd, writes its statistics there. */
            if (plan->message->directory_fd > 0 && chdir("/") != 0)
                warn("cannot leave the process's working directory: %m");
        }
        swrk_ack_notify(socket, true);
    }
}

/*
 * Sets pid_max. A process that was forked on another node has a PID from that node's range, which may exceed
 * this node's pid_max. CRIU running as a user may not raise the limit.
 */
static void set_pid_max(long limit) {
    char text[24];
    snprintf(text, sizeof text, "%ld", limit);
    if (write_text("/proc/sys/kernel/pid_max", text) != 0) warn("cannot set pid_max: %m");
}

static void restore(const struct plan *plan) {
    char error[CRIU_ERROR_BYTES], path[PATH_MAX];
    int socket, log;
    struct winsize size;
    int terminal = find_terminal_fd();
    bool has_size = terminal >= 0 && ioctl(terminal, TIOCGWINSZ, &size) == 0;
    const PidMax *pid_max = plan->message->pid_max;
    if (pid_max != NULL) set_pid_max(pid_max->raised);
    pid_t criu = start_criu(plan, &socket, &log);
    const struct criu_reader reader = start_criu_reader(socket);
    const ProtobufCBinaryData *request = &plan->message->criu_request;
    bool is_running = swrk_send(socket, request->data, request->len) && drive_criu(socket, &reader, plan);
    stop_criu_reader(&reader);
    close(socket);
    if (is_running) kill(criu, SIGKILL); /* CRIU's work is done, and its capability must not outlast it */
    while (waitpid(criu, NULL, 0) < 0 && errno == EINTR) continue;
    is_running = is_running && is_own_child(plan->message->pid); /* the PID may have been that of CRIU */
    if (pid_max != NULL) set_pid_max(pid_max->normal);
    /* CRIU has set the window size of the checkpoint, so put the terminal's actual size back. */
    if (has_size) ioctl(terminal, TIOCSWINSZ, &size);
    snprintf(path, sizeof path, "%s/restore.log", plan->criu.images_dir);
    if (plan->criu.is_root) log = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (!is_running) read_criu_error(log, error);
    if (log >= 0) close(log);
    remove_images(plan->criu.images_dir);
    if (!is_running) die(EXIT_REFUSED, "cannot restart process %d: %s", plan->message->pid, error);
}

/*
 * Records a job's successful restore for any later agent (agent/checkpoint/jobs/auto-restart.ts). The mark is
 * a symbolic link, which appears together with its contents: the start time of the restored process.
 */
static void mark_restored(const struct plan *plan) {
    char text[24];
    if (plan->mark == NULL) return;
    snprintf(text, sizeof text, "%lld", read_start_ticks(plan->message->pid));
    if (symlink(text, plan->mark) != 0) warn("cannot create %s: %m", plan->mark);
}

static void begin_report(const struct plan *plan) {
    if (plan->message->report_fd == 0) return;
    start_restart_report(plan->message->report_fd);
    fcntl(plan->message->report_fd, F_SETFD, FD_CLOEXEC);
}

/*
 * Reports success on `report_fd`. Its reader may be gone, so the resulting SIGPIPE is discarded instead of
 * being forwarded to the program.
 */
static void end_report(const struct plan *plan) {
    const struct timespec no_wait = {0};
    sigset_t sigpipe_set;
    if (plan->message->report_fd == 0) return;
    report_job_running();
    close_restart_report();
    sigemptyset(&sigpipe_set);
    sigaddset(&sigpipe_set, SIGPIPE);
    while (sigtimedwait(&sigpipe_set, NULL, &no_wait) > 0) continue;
}

/* A job's parent never dies of the job's signal, so that krg-job-streams can tell when the parent was killed.
 */
static void exit_like_shell(int status) {
    exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
}

int main(int argc, char **argv) {
    program_name = "restart";
    if (argc == 4 && strcmp(argv[1], "ask") == 0) {
        open_missing_streams();
        restart_via_agent(argv[2], argv[3]);
    }
    struct plan plan = read_plan(argc, argv);
    begin_report(&plan);
    /*
     * The agent waits for EOF on the original standard output. Keep a copy open until the images have been
     * removed.
     */
    int agent = plan.caller > 0 ? fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STANDARD_STREAMS) : -1;
    if (plan.caller > 0 && !use_caller_streams(&plan)) {
        remove_images(plan.criu.images_dir);
        return EXIT_REFUSED;
    }
    open_missing_streams();
    /* A job's streams and session are already its own (krg-job-streams). */
    if (!plan.criu.is_root && plan.caller == 0 && plan.message->report_fd == 0)
        plan.caller = fork_behind_relay(plan.criu.user->uid);
    check_terminal(&plan);
    open_files(&plan);
    block_forwarded_signals();
    restore(&plan);
    mark_restored(&plan);
    join_caller_cgroup(&plan);
    if (agent >= 0) close(agent);
    end_report(&plan);
    if (plan.caller > 0) switch_to_program_user(&plan);
    /* A filter would keep the process tree of root's own `restart` command from migrating. */
    if (plan.caller > 0 || plan.message->report_fd > 0) confine_proxy();
    if (plan.caller > 0) proxy_for_caller(plan.message->pid, plan.caller);
    proxy_child_as_reaper(plan.message->pid, plan.message->report_fd > 0 ? exit_like_shell : NULL);
}
