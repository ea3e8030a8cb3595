/*
 * krg-spawn: starts programs for the agent (krgd). Forking the large Node.js process copies its page tables,
 * which blocks the agent for 3 to 5 ms of CPU time; this small program needs 0.3 ms.
 *
 * krg-spawn has the agent's environment, but not the agent's priority or OOM-killer protection. krg-spawn
 * exits with the agent, while the started programs keep running. The frames on descriptor 3 are described in
 * docs/reference/native-protocol.md.
 */
#include "lib/errors.h"
#include "lib/frames.h"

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
/* Flags of a SPAWN frame. Bits 0 to 2 request a pipe for the standard stream with that number. */
enum { NEW_SESSION = 1 << STREAMS };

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
 * Reads `count` strings into a NULL-terminated array and appends `suffix`. For the environment, the variables
 * from the SPAWN frame thus come first and take precedence in getenv(3).
 */
static char **read_strings(struct reader *reader, size_t count, char **suffix) {
    size_t suffix_count = 0;
    while (suffix != NULL && suffix[suffix_count] != NULL) suffix_count++;
    char **args = calloc(count + suffix_count + 1, sizeof *args);
    if (args == NULL) kill_self();
    for (size_t i = 0; i < count; i++) {
        size_t size = strnlen((const char *)reader->pos, bytes_left(reader)) + 1;
        args[i] = (char *)(uintptr_t)read_bytes(reader, size);
    }
    if (suffix_count > 0) memcpy(args + count, suffix, suffix_count * sizeof *args);
    return args;
}

/* Returns the PID, or 0 with errno. */
static pid_t start_process(char **args, char **environment, uint8_t flags, int *ends) {
    int child_end[STREAMS] = {NO_DESCRIPTOR, NO_DESCRIPTOR, NO_DESCRIPTOR};
    bool new_session = (flags & NEW_SESSION) != 0, planned = true;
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
        planned = plan_stream(&files, i, (flags & 1 << i) != 0, &ends[i], &child_end[i]);
    int error = planned ? posix_spawnp(&pid, args[0], &files, &attributes, args, environment) : errno;
    close_ends(child_end);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    errno = error;
    return error == 0 ? pid : 0;
}

/*
 * Handles a SPAWN frame: u32 id, u8 flags, u16 argument count, u16 variable count, and then the arguments and
 * variables as NUL-terminated strings.
 */
static void spawn_program(struct spawner *spawner, struct reader reader) {
    extern char **environ;
    struct child *child = calloc(1, sizeof *child);
    if (child == NULL) kill_self();
    *child = (struct child){.id = read_u32(&reader), .ends = {NO_DESCRIPTOR, NO_DESCRIPTOR, NO_DESCRIPTOR}};
    uint8_t flags = read_u8(&reader);
    size_t count = read_u16(&reader), variables = read_u16(&reader);
    char **args = read_strings(&reader, count, NULL);
    char **environment = read_strings(&reader, variables, environ);
    errno = EINVAL;
    if (reader.ok && count > 0) child->pid = start_process(args, environment, flags, child->ends);
    if (child->pid == 0) close_ends(child->ends);
    int32_t response[] = {(int32_t)child->id, child->pid,     child->pid == 0 ? errno : 0,
                          child->ends[0],     child->ends[1], child->ends[2]};
    queue_frame(&spawner->agent, FRAME_SPAWNED, response, sizeof response, NULL, 0);
    free(args);
    free(environment);
    child->next = spawner->children;
    spawner->children = child;
}

static void handle_frame(void *context, const struct frame *frame) {
    struct spawner *spawner = context;
    struct reader reader = make_reader(frame->payload, frame->size);
    if (frame->type == FRAME_SPAWN) return spawn_program(spawner, reader);
    uint32_t id = read_u32(&reader);
    struct child *child = spawner->children;
    while (child != NULL && child->id != id) child = child->next;
    if (child == NULL) return;
    if (frame->type == FRAME_OPENED) close_ends(child->ends);
    if (frame->type == FRAME_SIGNAL && child->pid > 0) kill(child->pid, (int)read_u32(&reader));
}

static void reap(struct spawner *spawner) {
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        struct child *child = spawner->children;
        while (child != NULL && child->pid != pid) child = child->next;
        if (child == NULL) continue;
        uint32_t payload[] = {child->id, (uint32_t)status};
        queue_frame(&spawner->agent, FRAME_STATUS, payload, sizeof payload, NULL, 0);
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
