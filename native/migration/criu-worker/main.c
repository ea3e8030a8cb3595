/*
 * krg-criu-worker: runs a CRIU RPC worker (`criu swrk`) for the agent, because Node.js cannot create the
 * SOCK_SEQPACKET socket that CRIU needs. The agent starts this program ahead of a dump, to keep CRIU's
 * startup out of the downtime. The program forwards one request from standard input to CRIU, and CRIU's
 * responses to standard output. Each message has a u32 length prefix.
 *
 *   krg-criu-worker --user root|CREDENTIALS [--env NAME=VALUE ...] [--clocks-of PID]
 *                   [--outsider UID:GID:CAPABILITIES]
 *                   [--freezer CGROUP [--sandbox HOLDER]] -- CRIU [ARGS...]
 *
 * --outsider creates the process for the check for Landlock (migration/tracing/outsider.h), and passes its
 * PID to CRIU as KRG_OUTSIDER. CAPABILITIES is a hexadecimal mask.
 *
 * A user's CRIU, and any CRIU with --freezer, is confined: its working directory is a scratch
 * directory (scratch.h), and a message with the path of the image directory precedes the request. This
 * program copies the images there before it forwards the response, and then kills CRIU and all of CRIU's
 * descendants. A confined CRIU gets a copy of the files that KRG_SKIP names, as of the first message. Outside
 * a sandbox, the memory images bypass the scratch directory (page-images.h).
 *
 * End of input before a request kills CRIU. End of input after a request does not, because CRIU must not be
 * killed while its parasite code is inside the dumped process. A request of length 0 kills CRIU at any time.
 * Exits with CRIU's exit status, or 128 plus the signal number.
 */
#include "base/agent/frames.h"
#include "base/files/text-files.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/clock.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/criu-worker/freezer.h"
#include "migration/criu-worker/page-images.h"
#include "migration/criu-worker/scratch.h"
#include "migration/criu-worker/yama.h"
#include "migration/criu/criu-worker.h"
#include "migration/criu/page-stream.h"
#include "migration/criu/user-credentials.h"
#include "migration/tracing/outsider.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <inttypes.h>
#include <linux/capability.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EXIT_NOT_FOUND = 127, EXIT_BY_SIGNAL = 128, INPUT = 0, OUTPUT = 1 };
enum { WAIT_INPUT, WAIT_SOCKET, WAIT_EXIT, WAIT_PAGES, WAIT_PAGE_REQUEST, WAIT_COUNT };
/* Ends a confined CRIU if the agent, which has a shorter timeout, has died during the request. */
enum { CONFINED_TIMEOUT_MS = 600000 };
enum { OUTSIDER_TIMEOUT_S = 5 };

struct worker {
    pid_t pid;
    int pidfd, socket;
    bool request_sent;
    long long deadline_ms;    /* for the request of a confined CRIU; otherwise 0 */
    int scratch, destination; /* for a confined CRIU; otherwise -1 */
    struct page_images pages;
    const char *skip_source; /* the original value of KRG_SKIP for a confined CRIU; otherwise NULL */
};

static void interrupt_wait(int signal_number) {
    (void)signal_number;
}

static void provide_outsider(const char *credentials) {
    static char variable[32];
    unsigned uid, gid;
    uint64_t capabilities;
    if (sscanf(credentials, "%u:%u:%" SCNx64, &uid, &gid, &capabilities) != 3)
        die(EXIT_USAGE, "invalid --outsider");
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = interrupt_wait}, NULL);
    alarm(OUTSIDER_TIMEOUT_S);
    const pid_t pid = create_outsider(uid, gid, capabilities);
    alarm(0);
    if (pid < 0) die(EXIT_REFUSED, "cannot prepare the check for Landlock: %s", failure());
    snprintf(variable, sizeof variable, "KRG_OUTSIDER=%d", pid);
    putenv(variable);
}

/*
 * Parses "UID:GID:BOUNDING:GROUP,GROUP...", with BOUNDING in hexadecimal and followed by "n" for
 * no_new_privs. Returns false if `text` is malformed or the UID is 0.
 */
static bool parse_user_credentials(const char *text, struct user_credentials *credentials) {
    credentials->group_count = 0;
    if (!read_id(&text, &credentials->uid) || credentials->uid == 0 || *text++ != ':') return false;
    if (!read_id(&text, &credentials->gid) || *text++ != ':') return false;
    char *end;
    credentials->bounding = strtoull(text, &end, 16);
    if (end == text) return false;
    credentials->no_new_privs = *end == 'n';
    end += credentials->no_new_privs;
    if (*end != ':') return false;
    text = end + 1;
    while (*text != '\0') {
        if (credentials->group_count == MAX_GROUPS) return false;
        if (!read_id(&text, &credentials->groups[credentials->group_count++])) return false;
        if (*text == ',') text++;
    }
    return true;
}

static void set_criu_owner(struct criu_context *criu, const char *text) {
    static struct user_credentials credentials;
    criu->is_root = strcmp(text, "root") == 0;
    criu->user = criu->is_root ? NULL : &credentials;
    if (!criu->is_root && !parse_user_credentials(text, &credentials)) die(EXIT_USAGE, "invalid --user");
}

/* Parses argv and returns the CRIU command line. Exits with status 2 on a usage error. */
static char **read_options(int argc, char **argv, struct criu_context *criu, bool *is_confined) {
    static const struct option long_options[] = {
        {"env", required_argument, NULL, 'e'},
        {"clocks-of", required_argument, NULL, 'c'},
        {"user", required_argument, NULL, 'u'},
        {"sandbox", required_argument, NULL, 'r'},
        {"freezer", required_argument, NULL, 'f'},
        {"outsider", required_argument, NULL, 'o'},
        {0},
    };
    for (int option; (option = getopt_long(argc, argv, "+", long_options, NULL)) != -1;) {
        switch (option) {
        case 'e':
            if (strchr(optarg, '=') == NULL || putenv(optarg) != 0)
                die(EXIT_USAGE, "--env requires NAME=VALUE");
            break;
        case 'c': criu->clocks_of = optarg; break;
        case 'o': provide_outsider(optarg); break;
        case 'u': set_criu_owner(criu, optarg); break;
        case 'r': criu->sandbox_holder = optarg; break;
        case 'f':
            open_freezer(optarg);
            *is_confined = true;
            break;
        default: exit(EXIT_USAGE);
        }
    }
    if (argv[optind] == NULL) die(EXIT_USAGE, "missing command after --");
    if (!criu->is_root && criu->user == NULL) die(EXIT_USAGE, "missing --user");
    if (!*is_confined && criu->sandbox_holder != NULL) die(EXIT_USAGE, "missing --freezer");
    *is_confined |= !criu->is_root;
    return argv + optind;
}

/* Creates the scratch directory, and makes this process the parent of every orphan that CRIU leaves. */
static void confine(struct worker *worker, struct criu_context *criu) {
    static struct user_credentials root; /* all IDs are 0 */
    const struct user_credentials *owner = criu->is_root ? &root : criu->user;
    static char path[32];
    if (prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) die(EXIT_REFUSED, "cannot become a subreaper: %m");
    worker->scratch = create_scratch(owner->uid, owner->gid, criu->sandbox_holder != NULL);
    if (worker->scratch < 0) die(EXIT_REFUSED, "%s", failure());
    snprintf(path, sizeof path, "/proc/self/fd/%d", worker->scratch);
    criu->images_dir = path;
    worker->skip_source = getenv("KRG_SKIP");
    if (worker->skip_source != NULL) putenv((char *)"KRG_SKIP=" SKIP_LIST);
    /* A tree in a sandbox can control its CRIU, and must not make root write more than the tree has
     * allocated. */
    if (criu->sandbox_holder != NULL) return;
    if (!open_page_stream(&worker->pages)) die(EXIT_REFUSED, "cannot create the pipe for the memory: %m");
    putenv((char *)"KRG_PAGE_STREAM=1");
}

/*
 * The agent thaws the tree when this program has exited. A CRIU that outlived this program would freeze the
 * tree again at the end of the dump. Call after the change of credentials, which clears the setting.
 */
static void die_with_parent(int parent_pidfd) {
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 ||
        poll(&(struct pollfd){.fd = parent_pidfd, .events = POLLIN}, 1, 0) != 0)
        _exit(EXIT_REFUSED);
}

static void start_worker(struct worker *worker, const struct criu_context *criu, char **command) {
    int child_end;
    if (!swrk_pair(&worker->socket, &child_end)) die(EXIT_REFUSED, "cannot create a socket: %m");
    int own_pidfd = pidfd_open(getpid());
    worker->pid = fork();
    if (worker->pid < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (worker->pid == 0) {
        close_at_exec_from(3);
        fcntl(FREEZER, F_SETFD, 0);
        fcntl(PAGE_STREAM_PIPE, F_SETFD, 0);
        fcntl(PAGE_STREAM_SOCKET, F_SETFD, 0);
        dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), INPUT);
        dup2(2, OUTPUT); /* keep CRIU's own output out of the response stream */
        join_new_keyring();
        if (criu->images_dir == NULL) join_time_namespace(criu);
        const char *problem = criu->images_dir == NULL ? NULL : enter_criu_context(criu);
        if (problem != NULL) die(EXIT_REFUSED, "%s: %m", problem);
        die_with_parent(own_pidfd);
        swrk_exec(command, child_end);
        die(EXIT_NOT_FOUND, "%s: %m", command[0]);
    }
    close(child_end);
    close(own_pidfd);
    close(PAGE_STREAM_PIPE);
    close(PAGE_STREAM_SOCKET);
    worker->pidfd = pidfd_open(worker->pid);
}

/* Call after CRIU has started, which must not inherit the filter. The scratch directory belongs to the user.
 */
static void drop_privileges(const struct worker *worker) {
    static const struct syscall_rule RULES[] = {
        ALLOW(recvfrom), ALLOW(sendto),     ALLOW_IF(kill, 1, SIGKILL),
        ALLOW(wait4),    ALLOW(openat),     ALLOW(getdents64),
        ALLOW(stat),     ALLOW(newfstatat), ALLOW(fstatfs),
        ALLOW(sendfile), ALLOW(splice),     ALLOW_IF(fchmod, 1, 0444)};
    if ((keep_capabilities(worker->scratch < 0 ? 0 : 1 << CAP_KILL | 1 << CAP_DAC_OVERRIDE) ||
         fail("cannot drop capabilities: %m")) &&
        ALLOW_ONLY_SYSCALLS(RULES))
        return;
    kill(worker->pid, SIGKILL);
    die(EXIT_REFUSED, "%s", failure());
}

/* Forwards one request from standard input to CRIU. Returns false at the end of input. */
static bool forward_request(struct worker *worker) {
    size_t size;
    char *request = receive_message(INPUT, CRIU_MAX_BYTES, &size);
    if (request != NULL && size > 0 && worker->scratch >= 0 && worker->destination < 0) {
        worker->destination = open(request, O_PATH | O_DIRECTORY | O_CLOEXEC);
        if (worker->destination < 0 ||
            (worker->skip_source != NULL && !copy_inputs(worker->scratch, worker->skip_source)))
            kill(worker->pid, SIGKILL);
    } else if (request != NULL && size > 0 && !permit_tracing(request, size)) {
        write_dump_error(worker->destination, failure());
        kill(worker->pid, SIGKILL);
    } else if (request != NULL && size > 0) {
        worker->request_sent = true;
        if (worker->scratch >= 0) worker->deadline_ms = now_ms() + CONFINED_TIMEOUT_MS;
        swrk_send(worker->socket, request, size); /* errors are ignored: relay() notices a dead worker */
    } else if (request != NULL || !worker->request_sent) {
        kill(worker->pid, SIGKILL);
    }
    free(request);
    return request != NULL;
}

/* Copies a confined CRIU's output, at most once. On failure, the dump log gives the reason. */
static bool collect_output(struct worker *worker) {
    if (!worker->request_sent || worker->destination < 0) return false;
    bool ok = copy_images(worker->scratch, worker->destination);
    if (worker->pages.error != 0)
        ok = fail("cannot write the memory images: %s", strerror(worker->pages.error));
    if (!ok) write_dump_error(worker->destination, failure());
    close(worker->destination);
    worker->destination = -1;
    return ok;
}

/* Returns false if no further response is expected. A confined CRIU gets only one response. */
static bool forward_response(struct worker *worker) {
    static unsigned char response[sizeof(uint32_t) + CRIU_MAX_BYTES];
    long size = swrk_receive(worker->socket, response + sizeof(uint32_t), CRIU_MAX_BYTES);
    if (size < 0 && errno == EAGAIN) return true;
    if (size <= 0 || (worker->scratch >= 0 && !collect_output(worker))) return false;
    uint32_t length = (uint32_t)size;
    memcpy(response, &length, sizeof length);
    /* Ignore EPIPE. If the agent has died, the response is dropped and CRIU still runs to completion. */
    return (write(OUTPUT, response, sizeof length + length) >= 0 || errno == EPIPE) && worker->scratch < 0;
}

/*
 * Relays messages until CRIU exits. End of file on the socket is not enough to detect the exit, because a
 * process that CRIU left behind may keep the socket open.
 */
static void relay(struct worker *worker) {
    struct pollfd pollfds[WAIT_COUNT] = {[WAIT_INPUT] = {.fd = INPUT, .events = POLLIN},
                                         [WAIT_SOCKET] = {.fd = worker->socket, .events = POLLIN},
                                         [WAIT_EXIT] = {.fd = worker->pidfd, .events = POLLIN}};
    while (pollfds[WAIT_SOCKET].fd >= 0) {
        const struct page_images *pages = &worker->pages;
        pollfds[WAIT_PAGES] = (struct pollfd){.fd = pages->file < 0 ? -1 : pages->pipe, .events = POLLIN};
        pollfds[WAIT_PAGE_REQUEST] = (struct pollfd){.fd = pages->socket, .events = POLLIN};
        const long long left_ms = worker->deadline_ms - now_ms();
        if (worker->deadline_ms != 0 && left_ms <= 0) return;
        if (poll(pollfds, WAIT_COUNT, worker->deadline_ms == 0 ? -1 : (int)left_ms) <= 0) continue;
        if (pollfds[WAIT_PAGES].revents != 0 || pollfds[WAIT_PAGE_REQUEST].revents != 0)
            receive_page_images(&worker->pages, worker->destination);
        if (pollfds[WAIT_SOCKET].revents != 0 && !forward_response(worker)) pollfds[WAIT_SOCKET].fd = -1;
        else if (pollfds[WAIT_EXIT].revents != 0 && pollfds[WAIT_SOCKET].revents == 0)
            pollfds[WAIT_SOCKET].fd = -1;
        if (pollfds[WAIT_INPUT].revents != 0 && !forward_request(worker)) pollfds[WAIT_INPUT].fd = -1;
    }
}

/*
 * Kills and reaps all descendants, which may have kept CRIU's capability. The children of a killed process
 * become children of this process, so the loop ends only when no descendant is left.
 *
 * @returns CRIU's wait status
 */
static int kill_descendants(const struct worker *worker) {
    int criu_status = 0, status;
    for (pid_t pid = 0; pid >= 0 || errno == EINTR;) {
        char children[4096] = "", *rest = children;
        read_text("/proc/thread-self/children", children, sizeof children);
        /* Each PID is followed by a space, unless the buffer has cut the PID short. */
        while ((pid = (pid_t)strtol(rest, &rest, 10)) > 0 && *rest == ' ') kill(pid, SIGKILL);
        while ((pid = waitpid(-1, &status, __WALL | WNOHANG)) > 0)
            if (pid == worker->pid) criu_status = status;
        if (pid == 0) poll(NULL, 0, 1);
    }
    return criu_status;
}

int main(int argc, char **argv) {
    struct worker worker = {
        .scratch = -1, .destination = -1, .pages = {.pipe = -1, .socket = -1, .file = -1}};
    struct criu_context criu = {.user = NULL};
    bool is_confined = false;
    int status = 0;
    program_name = "krg-criu-worker";
    signal(SIGPIPE, SIG_IGN);
    char **command = read_options(argc, argv, &criu, &is_confined);
    if (is_confined) confine(&worker, &criu);
    start_worker(&worker, &criu, command);
    if (!criu.is_root) start_yama_helper(FREEZER, criu.user->uid);
    drop_privileges(&worker);
    relay(&worker);
    if (is_confined) {
        status = kill_descendants(&worker);
        collect_output(&worker); /* the log of a CRIU that has not responded */
    }
    while (!is_confined && waitpid(worker.pid, &status, 0) < 0)
        if (errno != EINTR) die(EXIT_REFUSED, "cannot wait for CRIU: %m");
    waitpid(-1, NULL, WNOHANG); /* the outsider */
    return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_BY_SIGNAL + WTERMSIG(status);
}
