/* krg-lab-enter: runs a command inside a lab node as if it had been started there, and is that command for
 * its caller: streams, terminal, signals, status. No descriptor of the outside stays inside. */
#include "lab-enter/enter.h"
#include "lib/errors.h"
#include "lib/exec-command.h"
#include "lib/linux-calls.h"
#include "lib/terminal-relay.h"
#include "lib/text-files.h"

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

/* The command line of krg-lab-enter as a structure. */
struct enter_options {
    long pid;
    const char *cwd;    /* NULL: the node's / */
    const char *cgroup; /* NULL: that of the node's init */
    bool tty;           /* a terminal whatever standard input is */
    bool pinned;        /* cpus holds what --cpus named */
    cpu_set_t cpus;
    char **command; /* ends with NULL */
};

/* "0,2-3" as /sys writes it. */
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

/* Reads argv; a mistake is one sentence and exit 2. --env takes effect on the environment at once. */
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

/* Index of the terminal on descriptor 0 as something to write to, after the three streams. */
enum { OUTSIDE_SCREEN = 3, OUTSIDE_COUNT };

/* What becomes descriptors 0, 1 and 2 of the command, and our ends of them. */
struct ends {
    bool on_pty[3];
    int inner[3];
    int outer[3];      /* pipes only */
    int master;        /* -1: no pty */
    int start_read_fd; /* the command waits for a byte here */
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
        /* Output that goes to a file outside goes there untouched by any terminal. */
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
    /* End of file instead of the byte: the cgroups could not be joined. */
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

/* Where the pty's output appears: standard output if that is on it, else wherever the terminal is. */
static int pty_output_fd(const struct ends *ends) {
    for (int fd = 1; fd <= 2; fd++)
        if (ends->on_pty[fd]) return fd;
    return OUTSIDE_SCREEN;
}

/* Done before the outside's /proc is out of sight. */
static void open_outside(struct fdio *outside) {
    fdio_open(&outside[0], 0, FDIO_READ);
    fdio_open(&outside[1], 1, FDIO_WRITE);
    fdio_open(&outside[2], 2, FDIO_WRITE);
    /* Never for a pipe: opened for writing here as well, it would not end. */
    outside[OUTSIDE_SCREEN] = (struct fdio){.fd = -1, .private_fd = -1};
    if (isatty(0)) fdio_open(&outside[OUTSIDE_SCREEN], fcntl(0, F_DUPFD_CLOEXEC, 3), FDIO_READ | FDIO_WRITE);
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
