/*
 * krg-restart: has CRIU start a saved program as a child of its own, joined to its streams and its
 * terminal, and stands for it from then on (restart/stand-in.c). The agent has said that it may be, and how
 * (docs/native-protocol.md).
 *   krg-restart ask PID VERSION     of a user: has the agent do it (restart/caller.c)
 *   krg-restart [caller=FD from=PATH] pid=N images=DIR [cgroup=PATH] preload=LIBRARY
 * [user=UID:GID:BOUNDING:GROUPS clocks=US:US [filter=1]] [leader=1] [rank=TID:NICE:POLICY:PRIORITY:OOM]...
 * [stream=FD:KIND:DIRECTION:WAS]... [lost=PID:FD]... [report=FD] [cut=INODE:SIZE:SINCE:FILE]...
 * [copies=DIR booted=MS back=COPY:MODE:FILE...] [pids=HIGHEST:USUAL] request=HEX -- CRIU [ARGS...]
 *
 * The images are a copy for this one time, and are removed.
 */
#include "lib/cgroup-files.h"
#include "lib/criu-worker.h"
#include "lib/entrusted-file.h"
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/pairs.h"
#include "lib/reset-socket.h"
#include "lib/text-files.h"
#include "lib/user-rights.h"
#include "restart/restart.h"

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
    MOST_CUTS = 256,
    MOST_STREAMS = 64,
    MOST_RANKS = 4096,
    MOST_LOST = 4096,
    STANDARD_STREAMS = 3,
    KIND_BYTES = 8,
    ERROR_BYTES = 300,
    MOST_OPEN = 16 /* directories */
};

/* A descriptor of the program that led outside. */
struct stream {
    int wanted;            /* the number CRIU is given it under */
    int was;               /* the program's own */
    char kind[KIND_BYTES]; /* pipe, sock or tty */
    char direction[KIND_BYTES];
};

/* A file that the program's user may not open (lib/entrusted-file.h). */
struct entrusted {
    const char *text;
    int wanted, fd;
};

struct plan {
    long pid;
    const char *images, *cgroup;
    struct user_criu user; /* whose rights CRIU has */
    const char *preload;   /* krg-ctty.so */
    bool leader;           /* the program leads a session with the terminal */
    struct stream streams[MOST_STREAMS];
    int stream_count;
    struct entrusted entrusted[MOST_ENTRUSTED];
    int entrusted_count;
    long caller;      /* the connection to the user who has asked; 0: it was typed by root */
    const char *from; /* his cgroup, whose limits hold for all of this */
    long directory;   /* number of the one that is the working directory; 0: its user may go there himself */
    const char *ranks[MOST_RANKS]; /* give_rank */
    int rank_count;
    const char *lost[MOST_LOST]; /* connections whose other end was left behind */
    int lost_count;
    long report;                 /* where it is said how it went; 0: on standard error */
    const char *cuts[MOST_CUTS]; /* cut_file */
    int cut_count;
    const char *copies, *backs[MOST_PUT_BACK]; /* open_saved_files */
    int back_count;
    long booted_ms;
    long pid_limit, usual_pid_limit; /* while it is restored, and then; 0: the same */
    unsigned char request[CRIU_MOST_BYTES];
    size_t request_size;
    char **criu;
};

static void read_request(struct plan *plan, const char *hex) {
    plan->request_size = strlen(hex) / 2;
    if (plan->request_size > sizeof plan->request || !parse_hex(hex, plan->request, plan->request_size))
        die(EXIT_USAGE, "request= wants hexadecimal digits, at most %zu bytes", sizeof plan->request);
}

static void read_stream(struct plan *plan, const char *text) {
    struct stream *stream = &plan->streams[plan->stream_count];
    if (plan->stream_count == MOST_STREAMS || sscanf(text, "%d:%7[a-z]:%7[a-z]:%d", &stream->wanted,
                                                     stream->kind, stream->direction, &stream->was) != 4)
        die(EXIT_USAGE, "stream=%s is none", text);
    plan->stream_count++;
}

static void read_entrusted(struct plan *plan, const char *text) {
    if (plan->entrusted_count == MOST_ENTRUSTED)
        die(EXIT_USAGE, "more than %d files that its user may not open", MOST_ENTRUSTED);
    plan->entrusted[plan->entrusted_count++].text = text;
}

static void read_rank(struct plan *plan, const char *text) {
    if (plan->rank_count == MOST_RANKS) die(EXIT_USAGE, "rank= is said more than %d times", MOST_RANKS);
    plan->ranks[plan->rank_count++] = text;
}

static void read_lost(struct plan *plan, const char *text) {
    if (plan->lost_count == MOST_LOST) die(EXIT_USAGE, "lost= is said more than %d times", MOST_LOST);
    plan->lost[plan->lost_count++] = text;
}

static void read_cut(struct plan *plan, const char *text) {
    if (plan->cut_count < MOST_CUTS) plan->cuts[plan->cut_count++] = text;
    else warn("more than %d files that it appended to: the others are left as they are", MOST_CUTS);
}

static void read_back(struct plan *plan, const char *text) {
    if (plan->back_count == MOST_PUT_BACK) die(EXIT_USAGE, "back= is said more than %d times", MOST_PUT_BACK);
    plan->backs[plan->back_count++] = text;
}

static void read_pids(struct plan *plan, const char *text) {
    if (sscanf(text, "%ld:%ld", &plan->pid_limit, &plan->usual_pid_limit) != 2)
        die(EXIT_USAGE, "pids=%s is not HIGHEST:USUAL", text);
    plan->pid_limit++;
}

static void read_plan(struct plan *plan, char **next) {
    const char *value;
    for (; *next != NULL && strcmp(*next, "--") != 0; next++) {
        if ((value = value_of(*next, "pid")) != NULL) parse_number(value, 1, INT_MAX, &plan->pid);
        else if ((value = value_of(*next, "caller")) != NULL) parse_number(value, 3, INT_MAX, &plan->caller);
        else if ((value = value_of(*next, "from")) != NULL) plan->from = value;
        else if ((value = value_of(*next, "images")) != NULL) plan->images = value;
        else if ((value = value_of(*next, "cgroup")) != NULL) plan->cgroup = value;
        else if ((value = value_of(*next, "user")) != NULL) plan->user.user = value;
        else if ((value = value_of(*next, "clocks")) != NULL) plan->user.clocks = value;
        else if (value_of(*next, "filter") != NULL) plan->user.filter = true;
        else if ((value = value_of(*next, "preload")) != NULL) plan->preload = value;
        else if (value_of(*next, "leader") != NULL) plan->leader = true;
        else if ((value = value_of(*next, "stream")) != NULL) read_stream(plan, value);
        else if ((value = value_of(*next, "entrusted")) != NULL) read_entrusted(plan, value);
        else if ((value = value_of(*next, "directory")) != NULL)
            parse_number(value, 0, INT_MAX, &plan->directory);
        else if ((value = value_of(*next, "rank")) != NULL) read_rank(plan, value);
        else if ((value = value_of(*next, "report")) != NULL) parse_number(value, 3, INT_MAX, &plan->report);
        else if ((value = value_of(*next, "cut")) != NULL) read_cut(plan, value);
        else if ((value = value_of(*next, "copies")) != NULL) plan->copies = value;
        else if ((value = value_of(*next, "booted")) != NULL)
            parse_number(value, 0, LONG_MAX, &plan->booted_ms);
        else if ((value = value_of(*next, "back")) != NULL) read_back(plan, value);
        else if ((value = value_of(*next, "pids")) != NULL) read_pids(plan, value);
        else if ((value = value_of(*next, "lost")) != NULL) read_lost(plan, value);
        else if ((value = value_of(*next, "request")) != NULL) read_request(plan, value);
        else die(EXIT_USAGE, "%s is not understood; this program is started by restart", *next);
    }
    if (*next == NULL || next[1] == NULL || plan->pid == 0 || plan->images == NULL || plan->request_size == 0)
        die(EXIT_USAGE, "this program is started by restart");
    plan->user.place = plan->images;
    plan->criu = next + 1;
}

/* Whoever was at the other end is gone: so it finds. */
static int hung_up_socket(void) {
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) return -1;
    close(pair[1]);
    return pair[0];
}

/* The descriptor of this process that takes the place of what the program had. */
static int substitute(const struct stream *stream) {
    if (strcmp(stream->kind, "tty") == 0) return own_terminal();
    if (stream->was >= 0 && stream->was < STANDARD_STREAMS) return stream->was;
    if (strcmp(stream->kind, "sock") == 0) return hung_up_socket();
    return strcmp(stream->direction, "in") == 0 ? 0 : 1;
}

static void open_missing_streams(void) {
    for (int fd = 0; fd < STANDARD_STREAMS; fd++)
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR) != fd)
            die(EXIT_REFUSED, "cannot open /dev/null: %m");
}

/* Memory is linked there and is in the checkpoint too, which is root's. */
static int remove_one(const char *path, const struct stat *status, int type, struct FTW *place) {
    (void)status, (void)place;
    if (type != FTW_DP && lchown(path, 0, 0) != 0) return 0;
    remove(path);
    return 0;
}

static void remove_images(const char *images) {
    char closed[PATH_MAX]; /* the one above, which is there for them alone */
    nftw(images, remove_one, MOST_OPEN, FTW_DEPTH | FTW_PHYS);
    snprintf(closed, sizeof closed, "%s", images);
    rmdir(dirname(closed));
}

static void check_terminal(const struct plan *plan) {
    int terminal = own_terminal();
    /* From a user's shell none is taken. */
    if (plan->leader && plan->caller > 0 && terminal >= 0 && tcgetsid(terminal) != getsid(0)) {
        remove_images(plan->images);
        die(EXIT_REFUSED,
            "%ld led the session of its terminal: restart it in the foreground of one, not in a pipe",
            plan->pid);
    }
    for (int i = 0; i < plan->stream_count; i++)
        if (strcmp(plan->streams[i].kind, "tty") == 0 && terminal < 0) {
            remove_images(plan->images);
            die(EXIT_REFUSED, "%ld had a terminal: restart it at one, or with one from script(1)", plan->pid);
        }
}

static void open_files(struct plan *plan) {
    for (int i = 0; i < plan->entrusted_count; i++) {
        struct entrusted *file = &plan->entrusted[i];
        if ((file->fd = open_entrusted(file->text, &file->wanted)) >= 0) continue;
        remove_images(plan->images);
        die(EXIT_REFUSED, "%ld could not be started again: %s", plan->pid, failure());
    }
}

static bool place_streams(const struct plan *plan) {
    close_at_exec_from(STANDARD_STREAMS);
    for (int i = 0; i < plan->entrusted_count; i++)
        if (dup2(plan->entrusted[i].fd, plan->entrusted[i].wanted) < 0) return false;
    for (int i = 0; i < plan->stream_count; i++)
        if (dup2(substitute(&plan->streams[i]), plan->streams[i].wanted) < 0) return false;
    /* CRIU takes the terminal of a program that is no session of its own from its standard input. What it
     * says goes to its log. */
    int terminal = own_terminal(), nothing = open("/dev/null", O_RDWR | O_CLOEXEC);
    return dup2(terminal < 0 ? nothing : terminal, 0) == 0 && dup2(nothing, 1) == 1 && dup2(nothing, 2) == 2;
}

/* Root's CRIU takes the terminal from this session for the program's; a user's can only take what is
 * nobody's. */
static void free_terminal(void) {
    pid_t child = fork();
    if (child == 0) {
        setsid();
        ioctl(own_terminal(), TIOCSCTTY, 1);
        ioctl(own_terminal(), TIOCNOTTY);
        _exit(0);
    }
    while (waitpid(child, NULL, 0) < 0 && errno == EINTR) continue;
}

static const char *take_rights(const struct plan *plan) {
    if (plan->preload == NULL || setenv("LD_PRELOAD", plan->preload, 1) != 0)
        return "cannot load krg-ctty.so";
    if (plan->user.user == NULL) return NULL;
    if (plan->leader && own_terminal() >= 0) free_terminal();
    return become_user_criu(&plan->user);
}

static pid_t start_criu(const struct plan *plan, int *own) {
    int theirs;
    if (!swrk_pair(own, &theirs)) die(EXIT_REFUSED, "cannot make a socket: %m");
    pid_t criu = plan->directory > 0 ? fork_in_one_place() : fork();
    if (criu < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (criu == 0) {
        /* What the program may do, and where, its cgroup says. */
        if (plan->cgroup != NULL && join_cgroup(plan->cgroup) != 0)
            warn("it has not the capabilities it had: cannot join %s: %m", plan->cgroup);
        umask(022);
        join_own_keyring();
        const char *trouble = take_rights(plan);
        if (trouble != NULL) warn("%s: %m", trouble);
        if (trouble == NULL && place_streams(plan)) {
            default_signals();
            swrk_become(plan->criu, theirs);
        }
        _exit(127);
    }
    close(theirs);
    return criu;
}

/* CRIU, which makes the program next, is there then too. */
static void enter_directory(const struct plan *plan) {
    for (int i = 0; i < plan->entrusted_count; i++)
        if (plan->entrusted[i].wanted == plan->directory && fchdir(plan->entrusted[i].fd) != 0)
            warn("cannot enter its working directory: %m");
}

/* From here on the kernel says what the program's user may do to it. */
static void become_its_user(const struct plan *plan) {
    static struct user_rights rights;
    if (!parse_user_rights(plan->user.user, &rights) || !become_user(&rights))
        die(EXIT_REFUSED, "cannot take the rights of its user: %m");
}

/* In a process of his own. */
static void undo_writes(const struct plan *plan) {
    if (plan->cut_count + plan->back_count == 0 || plan->user.user == NULL) return;
    pid_t child = fork();
    if (child == 0) {
        open_saved_files(plan->copies, plan->backs, plan->back_count);
        become_its_user(plan);
        put_files_back(plan->booted_ms);
        for (int i = 0; i < plan->cut_count; i++) cut_file(plan->cuts[i]);
        _exit(0);
    }
    int status = -1;
    while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR) continue;
    if (status != 0) warn("putting its files back did not come to an end: they may be damaged");
}

/* Whether CRIU says that the program runs. */
static bool follow_criu(int socket, const struct plan *plan) {
    static unsigned char message[CRIU_MOST_BYTES];
    struct pollfd news = {.fd = socket, .events = POLLIN};
    struct criu_answer answer;
    for (;;) {
        long size = poll(&news, 1, -1) < 0 ? -1 : swrk_receive(socket, message, sizeof message);
        if (size < 0 && (errno == EINTR || errno == EAGAIN)) continue;
        if (size <= 0) return false;
        if (!read_criu_answer(message, (size_t)size, &answer)) continue;
        if (answer.type != CRIU_NOTIFY) return answer.success;
        if (strcmp(answer.stage, "pre-restore") == 0) enter_directory(plan);
        /* It is there and has not run: it gets the terminal before it wants it. What it had written is
         * undone only now, for one that does not come back writes nothing again. */
        if (strcmp(answer.stage, "post-restore") == 0) {
            undo_writes(plan);
            for (int i = 0; i < plan->rank_count; i++) give_rank(plan->ranks[i]);
            for (int i = 0; i < plan->lost_count; i++) reset_socket_of(plan->lost[i]);
            lend_terminal((pid_t)plan->pid);
            /* CRIU too: it would leave a file with its statistics there. */
            if (plan->directory > 0 && chdir("/") != 0) warn("cannot leave its working directory: %m");
        }
        swrk_answer(socket, true);
    }
}

/* The first line of CRIU's log that says what went wrong, without what is for its makers. */
static void read_error(const char *images, char text[ERROR_BYTES]) {
    char line[1024];
    snprintf(line, sizeof line, "%s/restore.log", images);
    FILE *log = fopen(line, "re");
    snprintf(text, ERROR_BYTES, "it does not say why");
    while (log != NULL && fgets(line, sizeof line, log) != NULL) {
        const char *error = strstr(line, "Error (");
        const char *sentence = error == NULL ? NULL : strstr(error, "): ");
        if (sentence == NULL || strstr(line, "RLIMIT_NOFILE for self") != NULL) continue;
        snprintf(text, ERROR_BYTES, "%.*s", (int)strcspn(sentence + 3, "\n"), sentence + 3);
        break;
    }
    if (log != NULL) fclose(log);
}

/* What was born on another node has a PID of that, and a user's CRIU may not raise the limit for it. */
static void limit_pids(long limit) {
    char text[24];
    snprintf(text, sizeof text, "%ld", limit);
    if (limit > 0 && write_text("/proc/sys/kernel/pid_max", text) != 0)
        warn("cannot set the largest PID: %m");
}

static void restore(const struct plan *plan) {
    char error[ERROR_BYTES];
    int socket;
    struct winsize size;
    int terminal = own_terminal();
    bool sized = terminal >= 0 && ioctl(terminal, TIOCGWINSZ, &size) == 0;
    limit_pids(plan->pid_limit);
    pid_t criu = start_criu(plan, &socket);
    bool runs = swrk_send(socket, plan->request, plan->request_size) && follow_criu(socket, plan);
    close(socket);
    while (waitpid(criu, NULL, 0) < 0 && errno == EINTR) continue;
    limit_pids(plan->usual_pid_limit);
    if (sized) ioctl(terminal, TIOCSWINSZ, &size); /* CRIU makes it as large as the one the program had */
    if (!runs) read_error(plan->images, error);
    remove_images(plan->images);
    if (!runs) die(EXIT_REFUSED, "%ld could not be started again: %s", plan->pid, error);
}

static void begin_report(const struct plan *plan) {
    if (plan->report == 0) return;
    error_output = (int)plan->report;
    fcntl(error_output, F_SETFD, FD_CLOEXEC);
}

/* Whoever listened may be gone: the signal that tells of it must not be passed on to the program. */
static void end_report(const struct plan *plan) {
    const struct timespec now = {0};
    sigset_t broken;
    if (plan->report == 0) return;
    dprintf(error_output, "ok\n");
    close(error_output);
    sigemptyset(&broken);
    sigaddset(&broken, SIGPIPE);
    while (sigtimedwait(&broken, NULL, &now) > 0) continue;
    error_output = STDERR_FILENO;
}

int main(int argc, char **argv) {
    static struct plan plan;
    program_name = "restart";
    if (argc == 4 && strcmp(argv[1], "ask") == 0) {
        open_missing_streams();
        restart_by_agent(argv[2], argv[3]);
    }
    read_plan(&plan, argv + 1);
    begin_report(&plan);
    /* The agent waits for its end: until the images are gone. */
    int agent = plan.caller > 0 ? fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STANDARD_STREAMS) : -1;
    if (plan.caller > 0 && (plan.user.user == NULL || plan.from == NULL || join_cgroup(plan.from) != 0 ||
                            !meet_caller((int)plan.caller))) {
        remove_images(plan.images);
        return EXIT_REFUSED;
    }
    open_missing_streams();
    check_terminal(&plan);
    open_files(&plan);
    take_signals();
    restore(&plan);
    if (agent >= 0) close(agent);
    end_report(&plan);
    if (plan.caller > 0) {
        become_its_user(&plan);
        stand_for_caller((pid_t)plan.pid, (int)plan.caller);
    }
    stand_for((pid_t)plan.pid);
}
