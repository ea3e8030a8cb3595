/*
 * krg-spawn: starts programs for the agent (krgd). Forking the large Node.js process copies its page tables,
 * which blocks the agent for 3 to 5 ms of CPU time; this small program needs 0.3 ms.
 *
 * krg-spawn has the agent's environment, but not the agent's priority or OOM-killer protection. krg-spawn
 * exits with the agent, while the started programs keep running. The frames on descriptor 3 are defined in
 * proto/native/control.proto.
 */
#include "base/agent/control.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

enum { AGENT_FD = 3, STREAMS = 3, NO_DESCRIPTOR = -1 };

/*
 * A started program. `pid` is 0 once the program has exited. `ends` holds the agent's ends of the pipes until
 * the agent has opened them through /proc.
 */
struct child {
    uint32_t id;
    pid_t pid;
    int ends[STREAMS];
    struct child *next;
};

struct spawner {
    struct connection agent;
    struct child *children;
};

static void close_ends(int *ends) {
    for (int stream = 0; stream < STREAMS; stream++) {
        if (ends[stream] >= 0) close(ends[stream]);
        ends[stream] = NO_DESCRIPTOR;
    }
}

/*
 * Adds a file action that connects a standard stream to a new pipe, or to /dev/null if `piped` is false. The
 * caller closes `child_end` after spawning. Returns false with errno if the pipe cannot be created.
 */
static bool plan_stream(posix_spawn_file_actions_t *files, int stream, bool piped, int *agent_end,
                        int *child_end) {
    int ends[2], flags = stream == 0 ? O_RDONLY : O_WRONLY;
    *agent_end = *child_end = NO_DESCRIPTOR;
    if (!piped) return posix_spawn_file_actions_addopen(files, stream, "/dev/null", flags, 0) == 0;
    if (pipe2(ends, O_CLOEXEC) != 0) return false;
    *agent_end = ends[stream == 0];
    *child_end = ends[stream != 0];
    return posix_spawn_file_actions_adddup2(files, *child_end, stream) == 0;
}

/*
 * Copies `count` strings into a NULL-terminated array and appends `suffix`. For the environment, the
 * variables from the SPAWN frame thus come first and take precedence in getenv(3).
 */
static char **join_strings(char *const *strings, size_t count, char **suffix) {
    size_t suffix_count = 0;
    while (suffix != NULL && suffix[suffix_count] != NULL) suffix_count++;
    char **args = calloc(count + suffix_count + 1, sizeof *args);
    if (args == NULL) kill_self();
    if (count > 0) memcpy(args, strings, count * sizeof *args);
    if (suffix_count > 0) memcpy(args + count, suffix, suffix_count * sizeof *args);
    return args;
}

/* Returns the PID, or 0 with errno. */
static pid_t start_process(char **args, char **environment, const SpawnRequest *request, int *ends) {
    int child_end[STREAMS] = {NO_DESCRIPTOR, NO_DESCRIPTOR, NO_DESCRIPTOR};
    bool new_session = request->own_session, planned = true;
    pid_t pid = 0;
    sigset_t empty_set, all_signals;
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigemptyset(&empty_set);
    posix_spawn_file_actions_init(&files);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &empty_set);
    /* glibc would make the child ignore signals 32 and 33, and sigfillset() omits those two. */
    memset(&all_signals, 0xff, sizeof all_signals);
    posix_spawnattr_setsigdefault(&attributes, &all_signals);
    posix_spawnattr_setflags(&attributes, (short)(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                                                  (new_session ? POSIX_SPAWN_SETSID : 0)));
    for (int i = 0; i < STREAMS && planned; i++)
        planned = plan_stream(&files, i, request->is_piped[i], &ends[i], &child_end[i]);
    int error = planned ? posix_spawnp(&pid, args[0], &files, &attributes, args, environment) : errno;
    close_ends(child_end);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    errno = error;
    return error == 0 ? pid : 0;
}

static void spawn_program(struct spawner *spawner, const SpawnRequest *request) {
    extern char **environ;
    struct child *child = calloc(1, sizeof *child);
    if (child == NULL) kill_self();
    *child = (struct child){.id = request->id, .ends = {NO_DESCRIPTOR, NO_DESCRIPTOR, NO_DESCRIPTOR}};
    char **args = join_strings(request->args, request->n_args, NULL);
    char **environment = join_strings(request->environment, request->n_environment, environ);
    errno = EINVAL;
    if (request->n_args > 0 && request->n_is_piped == STREAMS)
        child->pid = start_process(args, environment, request, child->ends);
    int error = child->pid == 0 ? errno : 0;
    if (child->pid == 0) close_ends(child->ends);
    queue_control(&spawner->agent, FRAME_SPAWNED,
                  CONTROL(spawned, .id = child->id, .pid = child->pid, .error = error,
                          .n_stream_fds = STREAMS, .stream_fds = child->ends));
    free(args);
    free(environment);
    child->next = spawner->children;
    spawner->children = child;
}

static struct child *find_child(const struct spawner *spawner, uint32_t id) {
    struct child *child = spawner->children;
    while (child != NULL && child->id != id) child = child->next;
    return child;
}

static void handle_frame(void *context, const struct frame *frame) {
    struct spawner *spawner = context;
    if (frame->type == FRAME_SPAWN) {
        SpawnRequest *request = UNPACK_OR_DIE(spawn_request, frame);
        spawn_program(spawner, request);
        free_control(request);
    } else if (frame->type == FRAME_PIPES_OPENED) {
        PipesOpened *request = UNPACK_OR_DIE(pipes_opened, frame);
        struct child *child = find_child(spawner, request->id);
        if (child != NULL) close_ends(child->ends);
        free_control(request);
    } else if (frame->type == FRAME_CHILD_SIGNAL) {
        ChildSignal *request = UNPACK_OR_DIE(child_signal, frame);
        struct child *child = find_child(spawner, request->id);
        if (child != NULL && child->pid > 0) kill(child->pid, request->signal);
        free_control(request);
    }
}

static void reap(struct spawner *spawner) {
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        struct child *child = spawner->children;
        while (child != NULL && child->pid != pid) child = child->next;
        if (child == NULL) continue;
        queue_control(&spawner->agent, FRAME_CHILD_EXIT,
                      CONTROL(child_exit, .id = child->id, .wait_status = status));
        child->pid = 0;
    }
}

/*
 * Frees the entries of exited programs. An entry is kept until the agent has opened the pipes, which still
 * hold the program's output.
 */
static void remove_exited(struct spawner *spawner) {
    for (struct child **at = &spawner->children; *at != NULL;) {
        struct child *child = *at;
        bool is_open = child->ends[0] >= 0 || child->ends[1] >= 0 || child->ends[2] >= 0;
        if (child->pid != 0 || is_open) {
            at = &child->next;
        } else {
            *at = child->next;
            free(child);
        }
    }
}

int main(void) {
    struct spawner spawner = {.agent = {.fd = -1}};
    struct signalfd_siginfo info;
    sigset_t watched;
    program_name = "krg-spawn";
    if (fcntl(AGENT_FD, F_SETFD, FD_CLOEXEC) != 0)
        die(EXIT_USAGE, "missing arguments; this program is internal to krgd");
    /* The agent can have descriptors without close-on-exec, such as one for /dev/urandom. */
    close_at_exec_from(AGENT_FD);
    sigemptyset(&watched);
    sigaddset(&watched, SIGCHLD);
    sigprocmask(SIG_BLOCK, &watched, NULL);
    int signal_fd = signalfd(-1, &watched, SFD_CLOEXEC | SFD_NONBLOCK);
    if (signal_fd < 0) die(EXIT_REFUSED, "cannot create a signalfd for SIGCHLD: %m");
    connection_open(&spawner.agent, AGENT_FD);
    for (;;) {
        short events = spawner.agent.output.length > 0 ? POLLIN | POLLOUT : POLLIN;
        struct pollfd pollfds[] = {{.fd = AGENT_FD, .events = events}, {.fd = signal_fd, .events = POLLIN}};
        if (poll(pollfds, 2, -1) < 0 && errno != EINTR) die(EXIT_REFUSED, "cannot wait: %m");
        if (pollfds[0].revents != 0 && !receive_frames(&spawner.agent, handle_frame, &spawner)) return 0;
        while (read(signal_fd, &info, sizeof info) > 0) {
        }
        reap(&spawner);
        remove_exited(&spawner);
        flush_frames(&spawner.agent);
    }
}
