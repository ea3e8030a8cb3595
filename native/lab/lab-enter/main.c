/*
 * krg-lab-enter: runs a command inside a lab node (a virtual node that krglab creates from namespaces) as if
 * the command had been started there. For the caller, this process stands in for the command by relaying
 * streams, terminal, signals and exit status. The command gets new pipes or a new pty, so that no descriptor
 * from outside the node is open inside.
 *
 *   krg-lab-enter --pid INIT_PID [--env K=V ...] [--cwd DIR] [--cgroup DIR] [--cpus LIST] [--tty]
 *                 -- CMD ARGS...
 */
#include "base/files/text-files.h"
#include "base/io/terminal-relay.h"
#include "base/process/exec-command.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "lab/lab-enter/enter.h"

#include <fcntl.h>
#include <getopt.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

struct enter_options {
    long pid;
    const char *cwd;    /* NULL for the node's root directory */
    const char *cgroup; /* NULL for the cgroup of the node's init */
    bool tty;           /* use a pty even if standard input is no terminal */
    bool pinned;        /* --cpus was given, so `cpus` is valid */
    cpu_set_t cpus;
    char **command; /* NULL-terminated */
};

/* Parses a CPU list in the sysfs format, such as "0,2-3". */
static void parse_cpus(const char *list, struct enter_options *options) {
    const char *at = list;
    CPU_ZERO(&options->cpus);
    while (*at != '\0') {
        char *end;
        long first = strtol(at, &end, 10), last = first;
        if (end != at && *end == '-') {
            at = end + 1;
            last = strtol(at, &end, 10);
        }
        bool separated = *end == '\0' || (*end == ',' && end[1] != '\0');
        if (end == at || !separated || first < 0 || last < first || last >= CPU_SETSIZE)
            die(EXIT_USAGE, "--cpus %s: expected a list such as 0,2-3", list);
        for (long cpu = first; cpu <= last; cpu++) CPU_SET((size_t)cpu, &options->cpus);
        at = *end == ',' ? end + 1 : end;
    }
    if (CPU_COUNT(&options->cpus) == 0) die(EXIT_USAGE, "--cpus: expected a list such as 0,2-3");
    options->pinned = true;
}

static void parse_environment(char *pair) {
    char *equals = strchr(pair, '=');
    if (equals == NULL || equals == pair) die(EXIT_USAGE, "--env %s: expected NAME=VALUE", pair);
    if (putenv(pair) != 0) die(EXIT_REFUSED, "cannot set %s: %m", pair);
}

/*
 * Parses argv, and exits with status 2 on a usage error. --env changes this process's environment
 * immediately.
 */
static void parse_options(int argc, char **argv, struct enter_options *options) {
    static const struct option long_options[] = {
        {"pid", required_argument, NULL, 'p'},
        {"env", required_argument, NULL, 'e'},
        {"cwd", required_argument, NULL, 'd'},
        {"cgroup", required_argument, NULL, 'g'},
        {"cpus", required_argument, NULL, 'c'},
        {"tty", no_argument, NULL, 't'},
        {0},
    };
    *options = (struct enter_options){.pid = 0};
    for (int option; (option = getopt_long(argc, argv, "+", long_options, NULL)) != -1;) {
        switch (option) {
        case 'p':
            if (!parse_number(optarg, 1, 4194304, &options->pid))
                die(EXIT_USAGE, "--pid %s: expected a PID", optarg);
            break;
        case 'e': parse_environment(optarg); break;
        case 'd': options->cwd = optarg; break;
        case 'g': options->cgroup = optarg; break;
        case 'c': parse_cpus(optarg, options); break;
        case 't': options->tty = true; break;
        default: exit(EXIT_USAGE);
        }
    }
    if (options->pid == 0) die(EXIT_USAGE, "--pid is required: specify the PID of the node's init");
    if (argv[optind] == NULL) die(EXIT_USAGE, "missing command after --");
    options->command = argv + optind;
}

static const int RELAYED_SIGNALS[] = {SIGINT,  SIGTERM, SIGHUP,  SIGQUIT,  SIGUSR1,
                                      SIGUSR2, SIGCONT, SIGTSTP, SIGWINCH, SIGCHLD};

/*
 * Index into the array of outside descriptors. Entries 0 to 2 are the standard streams; OUTSIDE_TERMINAL is
 * the terminal on descriptor 0, reopened for writing.
 */
enum { OUTSIDE_TERMINAL = 3, OUTSIDE_COUNT };

/*
 * The command's standard streams. `inner` holds the ends that become the command's descriptors 0, 1 and 2,
 * and `outer` holds this process's ends.
 */
struct ends {
    bool on_pty[3];
    int inner[3];
    int outer[3];      /* -1 for a stream on the pty */
    int master;        /* pty master, or -1 without a pty */
    int start_read_fd; /* the child waits for one byte on this pipe before exec */
    int start_write_fd;
};

static void make_pipe(int ends[2]) {
    if (pipe2(ends, O_CLOEXEC) != 0) die(EXIT_REFUSED, "cannot create a pipe: %m");
}

static void make_ends(struct ends *ends, bool forced) {
    int slave = -1, pair[2];
    bool terminal = forced || isatty(0);
    ends->master = -1;
    if (terminal) open_pty(&ends->master, &slave);
    for (int fd = 0; fd <= 2; fd++) {
        /*
         * Without --tty, a stream that is not a terminal outside the node uses a pipe, so that no terminal
         * line discipline alters the data.
         */
        ends->on_pty[fd] = terminal && (forced || isatty(fd));
        ends->inner[fd] = slave;
        ends->outer[fd] = -1;
        if (ends->on_pty[fd]) continue;
        make_pipe(pair);
        ends->inner[fd] = fd == 0 ? pair[0] : pair[1];
        ends->outer[fd] = fd == 0 ? pair[1] : pair[0];
    }
    make_pipe(pair);
    ends->start_read_fd = pair[0];
    ends->start_write_fd = pair[1];
}

static void attach_streams(const struct ends *ends) {
    setsid();
    if (ends->master >= 0) {
        int slave = ends->on_pty[0] ? ends->inner[0] : -1;
        if (slave >= 0 && ioctl(slave, TIOCSCTTY, 0) != 0)
            die(EXIT_REFUSED, "cannot set the controlling terminal: %m");
    }
    for (int fd = 0; fd <= 2; fd++)
        if (dup2(ends->inner[fd], fd) < 0) die(EXIT_REFUSED, "cannot redirect the standard streams: %m");
}

_Noreturn static void exec_command(const struct ends *ends, const struct enter_options *options,
                                   const sigset_t *mask) {
    char byte;
    close(ends->start_write_fd);
    /* End of file instead of the byte means that the parent could not move this process into the cgroups. */
    if (read(ends->start_read_fd, &byte, 1) != 1) _exit(EXIT_REFUSED);
    if (options->pinned && sched_setaffinity(0, sizeof options->cpus, &options->cpus) != 0)
        die(EXIT_REFUSED, "cannot set the CPU affinity: %m");
    attach_streams(ends);
    if (options->cwd != NULL && chdir(options->cwd) != 0)
        die(EXIT_REFUSED, "cannot change to %s: %m", options->cwd);
    sigprocmask(SIG_SETMASK, mask, NULL);
    signal(SIGPIPE, SIG_DFL);
    close_at_exec_from(3);
    exec_or_die(options->command);
}

static int open_signalfd(sigset_t *inherited) {
    sigset_t relayed;
    sigemptyset(&relayed);
    for (size_t i = 0; i < sizeof RELAYED_SIGNALS / sizeof *RELAYED_SIGNALS; i++)
        sigaddset(&relayed, RELAYED_SIGNALS[i]);
    sigprocmask(SIG_BLOCK, &relayed, inherited);
    signal(SIGPIPE, SIG_IGN);
    return signalfd(-1, &relayed, SFD_CLOEXEC | SFD_NONBLOCK);
}

/*
 * Returns the index of the outside descriptor that shows the pty's output: standard output or standard error
 * if that stream is on the pty, and otherwise the terminal on standard input.
 */
static int pty_output_fd(const struct ends *ends) {
    for (int fd = 1; fd <= 2; fd++)
        if (ends->on_pty[fd]) return fd;
    return OUTSIDE_TERMINAL;
}

/* Must run before joining the node's mount namespace, because fdio_open() needs the host's /proc. */
static void open_outside(struct fdio *outside) {
    fdio_open(&outside[0], 0, FDIO_READ);
    fdio_open(&outside[1], 1, FDIO_WRITE);
    fdio_open(&outside[2], 2, FDIO_WRITE);
    /*
     * Reopen standard input for writing only if it is a terminal. A pipe would never reach end of file while
     * this process held a write end.
     */
    outside[OUTSIDE_TERMINAL] = (struct fdio){.fd = -1, .private_fd = -1};
    if (isatty(0))
        fdio_open(&outside[OUTSIDE_TERMINAL], fcntl(0, F_DUPFD_CLOEXEC, 3), FDIO_READ | FDIO_WRITE);
}

static void connect_streams(struct terminal_relay *relay, const struct ends *ends,
                            const struct fdio *outside) {
    struct fdio inner;
    fdio_adopt(&inner, ends->on_pty[0] ? fcntl(ends->master, F_DUPFD_CLOEXEC, 3) : ends->outer[0]);
    struct stream *input = add_stream(relay, &outside[0], &inner);
    input->is_input = true;
    input->to_pty = ends->on_pty[0];
    if (ends->master >= 0) {
        fdio_adopt(&inner, ends->master);
        inner.terminal = true;
        add_stream(relay, &inner, &outside[pty_output_fd(ends)]);
    }
    for (int fd = 1; fd <= 2; fd++) {
        if (ends->on_pty[fd]) continue;
        fdio_adopt(&inner, ends->outer[fd]);
        add_stream(relay, &inner, &outside[fd]);
    }
}

static void close_inner(const struct ends *ends) {
    close(ends->start_read_fd);
    for (int fd = 0; fd <= 2; fd++)
        if (fd == 0 || ends->inner[fd] != ends->inner[0]) close(ends->inner[fd]);
}

static pid_t command;

static void signal_command(struct terminal_relay *relay, const struct signalfd_siginfo *info) {
    (void)relay;
    kill(command, (int)info->ssi_signo);
}

static bool has_command_ended(struct terminal_relay *relay, int *status) {
    (void)relay;
    return waitpid(command, status, WNOHANG) == command;
}

int main(int argc, char **argv) {
    static struct terminal_relay relay = {
        .wakeup_fd = -1, .forward_signal = signal_command, .has_exited = has_command_ended};
    struct enter_options options;
    struct node_handles node_handles;
    struct ends ends;
    struct fdio outside[OUTSIDE_COUNT];
    sigset_t mask;
    program_name = "krg-lab-enter";
    parse_options(argc, argv, &options);
    if (geteuid() != 0) die(EXIT_REFUSED, "only root can enter a node");
    relay.signals = open_signalfd(&mask);
    open_outside(outside);
    open_node_handles(&node_handles, options.pid, options.cgroup);
    join_namespaces(&node_handles);
    make_ends(&ends, options.tty);
    command = fork();
    if (command < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (command == 0) exec_command(&ends, &options, &mask);
    join_cgroups(&node_handles, command);
    if (write(ends.start_write_fd, "G", 1) != 1) die(EXIT_REFUSED, "cannot start the command: %m");
    close(ends.start_write_fd);
    close_inner(&ends);
    relay.master = ends.master;
    relay.outer_terminal = ends.master >= 0 && isatty(0);
    connect_streams(&relay, &ends, outside);
    int status = run_relay(&relay);
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}
