/*
 * krg-job-streams: holds the other ends of a restarted job's standard streams.
 *
 * A job is a process tree that krg checkpoints periodically. When the agent restarts a job after a reboot,
 * the job's original terminal and pipes no longer exist. This program replaces them, so that the job neither
 * sees EOF on its input nor loses its output.
 *
 *   krg-job-streams --socket=PATH --uid=UID --stdin=KIND --stdout=KIND --stderr=KIND -- COMMAND [ARGS...]
 *   KRG_JOB_SOCKET=PATH krg-job-streams attach
 *
 * The first form runs COMMAND with new standard streams. KIND is tty, pipe, sock or none. COMMAND also
 * inherits descriptor 3, on which both programs report to the agent (migration/common/restart-report.h). The
 * second form connects the caller's streams to the job until the job exits or the user types Ctrl-].
 */
#include "migration/job-streams/job.h"

#include "base/files/text-files.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/common/restart-report.h"

#include <fcntl.h>
#include <getopt.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { REPORT_FD = 3 };

struct plan {
    const char *socket;
    long uid;
    const char *kinds[STREAM_COUNT];
    char **command;
};

static bool is_kind(const char *text) {
    return strcmp(text, "tty") == 0 || strcmp(text, "pipe") == 0 || strcmp(text, "sock") == 0 ||
           strcmp(text, "none") == 0;
}

static void read_plan(struct plan *plan, int argc, char **argv) {
    static const struct option OPTIONS[] = {
        {"stdin", required_argument, NULL, STDIN_FILENO},
        {"stdout", required_argument, NULL, STDOUT_FILENO},
        {"stderr", required_argument, NULL, STDERR_FILENO},
        {"socket", required_argument, NULL, 's'},
        {"uid", required_argument, NULL, 'u'},
        {0},
    };
    bool has_uid = false;
    for (int option; (option = getopt_long(argc, argv, "+", OPTIONS, NULL)) != -1;) {
        if (option == 's') plan->socket = optarg;
        else if (option == 'u') has_uid = parse_number(optarg, 0, UINT32_MAX, &plan->uid);
        else if (option < STREAM_COUNT && is_kind(optarg)) plan->kinds[option] = optarg;
        else die(EXIT_USAGE, "unknown argument %s; this program is internal to krgd", argv[optind - 1]);
    }
    if (optind == argc || plan->socket == NULL || !has_uid || plan->kinds[0] == NULL ||
        plan->kinds[1] == NULL || plan->kinds[2] == NULL)
        die(EXIT_USAGE, "missing arguments; this program is internal to krgd");
    plan->command = argv + optind;
}

/*
 * Listens on a socket with mode 0600, so that only the job's user and root can connect. The user also needs a
 * link from the agent (agent/checkpoint/jobs/stream-access.ts).
 */
static int listen_for_user(const struct plan *plan) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(plan->socket) >= sizeof address.sun_path) die(EXIT_USAGE, "%s is too long", plan->socket);
    strcpy(address.sun_path, plan->socket);
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    unlink(plan->socket);
    mode_t old_umask = umask(0177);
    if (fd < 0 || bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || listen(fd, 4) != 0 ||
        chown(plan->socket, (uid_t)plan->uid, (gid_t)-1) != 0)
        die(EXIT_REFUSED, "cannot listen on %s: %m", plan->socket);
    umask(old_umask);
    return fd;
}

/* Opens both ends of a new pty whose slave belongs to `uid`. */
static void open_terminal(uid_t uid, int *master, int *slave) {
    const struct winsize default_size = {.ws_row = 24, .ws_col = 80};
    int locked = 0;
    *master = open("/dev/ptmx", O_RDWR | O_NOCTTY | O_CLOEXEC);
    if (*master < 0 || ioctl(*master, TIOCSPTLCK, &locked) != 0 ||
        (*slave = ioctl(*master, TIOCGPTPEER, O_RDWR | O_NOCTTY | O_CLOEXEC)) < 0 ||
        fchown(*slave, uid, (gid_t)-1) != 0)
        die(EXIT_REFUSED, "cannot create a terminal: %m");
    ioctl(*slave, TIOCSWINSZ, &default_size);
}

static void open_pair(const char *kind, int stream, int *holder_ends, int *child_ends) {
    int pair[2];
    if (strcmp(kind, "sock") == 0 ? socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0
                                  : pipe2(pair, O_CLOEXEC) != 0)
        die(EXIT_REFUSED, "cannot create a pipe: %m");
    fcntl(pair[0], F_SETPIPE_SZ, PIPE_BYTES);
    *holder_ends = pair[stream == 0];
    *child_ends = pair[stream != 0];
}

_Noreturn static void exec_command(char **command, const int child_ends[STREAM_COUNT], int terminal) {
    int copies[STREAM_COUNT];
    setsid();
    if (terminal >= 0) ioctl(terminal, TIOCSCTTY, 0);
    for (int i = 0; i < STREAM_COUNT; i++) copies[i] = fcntl(child_ends[i], F_DUPFD_CLOEXEC, 10);
    for (int i = 0; i < STREAM_COUNT; i++)
        if (dup2(copies[i], i) != i) _exit(EXIT_REFUSED);
    signal(SIGPIPE, SIG_DFL);
    execv(*command, command);
    warn("cannot execute %s: %m", *command);
    _exit(EXIT_REFUSED);
}

int main(int argc, char **argv) {
    static struct plan plan;
    int holder_ends[STREAM_COUNT], child_ends[STREAM_COUNT], master = -1, slave = -1;
    program_name = "krgadm";
    if (argc == 2 && strcmp(argv[1], "attach") == 0) attach_to_job(getenv("KRG_JOB_SOCKET") ?: "");
    program_name = "krg-job-streams";
    read_plan(&plan, argc, argv);
    start_restart_report(REPORT_FD);
    int null_fd = open("/dev/null", O_RDWR | O_CLOEXEC);
    for (int i = 0; i < STREAM_COUNT; i++) {
        bool is_tty = strcmp(plan.kinds[i], "tty") == 0;
        if (is_tty && master < 0) open_terminal((uid_t)plan.uid, &master, &slave);
        holder_ends[i] = is_tty ? master : -1;
        child_ends[i] = is_tty ? slave : null_fd;
        if (!is_tty && strcmp(plan.kinds[i], "none") != 0)
            open_pair(plan.kinds[i], i, &holder_ends[i], &child_ends[i]);
    }
    take_over_output(plan.socket, child_ends);
    int listener = listen_for_user(&plan);
    signal(SIGPIPE, SIG_IGN);
    pid_t child = fork();
    if (child < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (child == 0) exec_command(plan.command, child_ends, slave);
    for (int i = 0; i < STREAM_COUNT; i++)
        if (child_ends[i] != slave && child_ends[i] != null_fd) close(child_ends[i]);
    if (slave >= 0) close(slave);
    close_restart_report();
    hold_streams(listener, plan.socket, holder_ends, child);
}
