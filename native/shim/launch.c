/*
 * Remote exec in the shim: starts a new program on this node instead of restoring a migrated program with
 * CRIU.
 *
 * The shim creates a child with the PID that the requesting process (such as krgrun) has on the home node,
 * and gives the child the state that the launch specification describes. The child pauses before execve until
 * the agent releases the child.
 */
#include "shim/launch.h"

#include "lib/cgroup-files.h"
#include "lib/criu-worker.h"
#include "lib/daemon.h"
#include "lib/errors.h"
#include "lib/exec-command.h"
#include "lib/launch-spec.h"
#include "lib/linux-calls.h"
#include "lib/sandbox.h"
#include "lib/text-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

static bool enter_cgroup(const struct plan *plan) {
    return plan->cgroup == NULL || join_cgroup(plan->cgroup) == 0 ||
           fail("cannot join the cgroup: %s", strerror(errno));
}

/*
 * Makes the child a group or session leader if it was one at home. Otherwise the child stays in the group of
 * the exited helper (see clone_with_pid), just as it belonged to another process's group at home.
 */
static bool apply_leadership(const struct launch_spec *privileged, const struct ends *ends) {
    const char *leadership = next_value(privileged, "leads", NULL);
    if (leadership == NULL) return fail("START: privileged=leads= is missing");
    if (strcmp(leadership, "none") == 0) return true;
    if (strcmp(leadership, "group") == 0)
        return setpgid(0, 0) == 0 || fail("cannot create a process group: %s", strerror(errno));
    if (setsid() < 0) return fail("cannot create a session: %s", strerror(errno));
    if (strcmp(leadership, "terminal") != 0 || ends->pty.channel == NULL) return true;
    for (int i = 0; i < ends->count; i++)
        if (ends->guest_ends[i].fd >= 0 && isatty(ends->guest_ends[i].fd))
            return ioctl(ends->guest_ends[i].fd, TIOCSCTTY, 1) == 0 ||
                   fail("cannot set the controlling terminal: %s", strerror(errno));
    return true;
}

/*
 * Blocks until the shim releases the child. If the socket is closed instead, the child exits without running
 * the program.
 */
static void wait_for_release(int socket) {
    char byte;
    ssize_t count;
    do count = read(socket, &byte, sizeof byte);
    while (count < 0 && errno == EINTR);
    if (count <= 0) _exit(1);
}

/* Closes the shim's own descriptors, such as the connection to the agent. */
static void close_shim_descriptors(const struct ends *ends, int socket) {
    int kept[4 + sizeof ends->guest_ends / sizeof *ends->guest_ends] = {STDIN_FILENO, STDOUT_FILENO,
                                                                        STDERR_FILENO, socket};
    int count = 4;
    for (int i = 0; i < ends->count; i++) kept[count++] = ends->guest_ends[i].fd;
    close_all_except(0, kept, (size_t)count);
}

/* Performs the steps that need root. Afterwards the child has no privilege that the program will not have. */
static bool become_user(const struct plan *plan, const struct launch_spec *privileged,
                        const struct ends *ends, int socket) {
    close_shim_descriptors(ends, socket);
    return enter_cgroup(plan) && apply_leadership(privileged, ends) && apply_privileged_state(privileged) &&
           (plan->criu.sandbox_pid == NULL || enter_sandbox(plan->criu.sandbox_pid)) &&
           apply_credentials(privileged);
}

_Noreturn static void run_launched_child(const struct plan *plan, const struct ends *ends, int socket) {
    const struct launch_spec privileged = {.text = plan->privileged, .size = plan->privileged_size};
    struct launch_spec program;
    prctl(PR_SET_NAME, "krg-launching"); /* lets the agent tell this process from a shim */
    bool ok = become_user(plan, &privileged, ends, socket) &&
              parse_launch_spec(&program, plan->program, plan->program_size) &&
              apply_cwd_and_umask(&program) && place_descriptors(&program, plan, ends, &socket) &&
              apply_unprivileged_state(&privileged, &program);
    const char *message = ok ? "" : failure();
    if (send(socket, ok ? "y" : message, ok ? 1 : strlen(message), MSG_NOSIGNAL) < 0 || !ok) _exit(1);
    wait_for_release(socket);
    apply_deferred_state(&program);
    program_name = "krgrun";
    const char *file = next_value(&program, "exec", NULL);
    if (file != NULL) exec_file_or_die(file, program.arguments);
    exec_or_die(program.arguments);
}

/*
 * Runs in a short-lived helper. Creates a process group and clones the program's process into the group, as a
 * child of the shim. The helper exists because a program that is not a group leader needs a group that
 * another process created.
 */
_Noreturn static void clone_with_pid(const struct plan *plan, const struct ends *ends, int socket) {
    pid_t pid = (pid_t)plan->root;
    struct clone_args args = {.flags = CLONE_PARENT, .set_tid = (uint64_t)(uintptr_t)&pid, .set_tid_size = 1};
    setpgid(0, 0);
    pid_t child = clone3(&args);
    if (child == 0) run_launched_child(plan, ends, socket);
    _exit(child < 0 ? errno : 0);
}

int start_launch(const struct plan *plan, struct ends *ends) {
    const struct launch_spec spec = {.text = plan->privileged, .size = plan->privileged_size};
    int shim_end, child_end, status = 0;
    if (!swrk_pair(&shim_end, &child_end)) {
        fail("cannot create a socket: %s", strerror(errno));
        return -1;
    }
    /*
     * A background program that reads the terminal immediately must be stopped, so the terminal's foreground
     * flag has to be correct before the program starts.
     */
    if (next_value(&spec, "background", NULL) != NULL) ends->pty.foreground = false;
    pid_t helper = fork();
    if (helper == 0) clone_with_pid(plan, ends, child_end);
    while (helper > 0 && waitpid(helper, &status, 0) < 0 && errno == EINTR) continue;
    close(child_end);
    close_guest_ends(ends);
    if (helper > 0 && status == 0) return shim_end;
    fail("cannot create process %u: %s", plan->root,
         strerror(helper < 0          ? errno
                  : WIFEXITED(status) ? WEXITSTATUS(status)
                                      : EAGAIN));
    close(shim_end);
    return -1;
}

/* Recreation of the descriptors that the program had at home, under the same numbers. */

/*
 * A descriptor's flags in the launch specification were read from /proc on the home node. Only the access
 * mode and status flags are passed to open(2) and fcntl(2), not the flags that controlled the creation of the
 * file.
 */
static const int CREATION_FLAGS = O_CREAT | O_EXCL | O_NOCTTY | O_TRUNC | O_CLOEXEC;
static const int SETTABLE_FLAGS = O_APPEND | O_NONBLOCK | O_ASYNC | O_DIRECT | O_NOATIME;

struct staged_fd {
    int target_fd; /* the final descriptor number */
    int temp_fd;   /* a temporary copy, above all final numbers */
};

struct placement {
    struct staged_fd descriptors[MAX_LAUNCH_DESCRIPTORS];
    int count;
    int first_free_fd; /* no final descriptor has this number or a higher number */
};

static bool stage_fd(struct placement *placement, int target_fd, int fd) {
    int temp_fd = fcntl(fd, F_DUPFD_CLOEXEC, placement->first_free_fd);
    if (temp_fd < 0) return fail("cannot duplicate descriptor %d: %s", target_fd, strerror(errno));
    if (placement->count == MAX_LAUNCH_DESCRIPTORS)
        return fail("more than %d descriptors", MAX_LAUNCH_DESCRIPTORS);
    placement->descriptors[placement->count++] =
        (struct staged_fd){.target_fd = target_fd, .temp_fd = temp_fd};
    return true;
}

static int guest_end_fd(const struct plan *plan, const struct ends *ends, unsigned id) {
    for (int i = 0; i < plan->channel_count; i++)
        if (plan->channels[i].id == id) return ends->guest_ends[i].fd;
    return -1;
}

static bool add_channel_end(struct placement *placement, const struct plan *plan, const struct ends *ends,
                            const char *value) {
    int target_fd, flags;
    unsigned id;
    if (sscanf(value, "%d:%u:%o", &target_fd, &id, (unsigned *)&flags) != 3)
        return fail("as=%s: expected <fd>:<channel>:<flags>", value);
    int fd = guest_end_fd(plan, ends, id);
    if (fd < 0) return fail("as=%s: no such channel", value);
    if (fcntl(fd, F_SETFL, flags & SETTABLE_FLAGS) != 0)
        return fail("cannot set the flags of descriptor %d: %s", target_fd, strerror(errno));
    return stage_fd(placement, target_fd, fd);
}

static bool add_file(struct placement *placement, const char *value) {
    int target_fd, flags, used = 0;
    long long offset;
    if (sscanf(value, "%d:%o:%lld:%n", &target_fd, (unsigned *)&flags, &offset, &used) != 3 || used == 0)
        return fail("open=%s: expected <fd>:<flags>:<offset>:<path>", value);
    int fd = open(value + used, (flags & ~CREATION_FLAGS) | O_NOCTTY | O_CLOEXEC);
    if (fd < 0) return fail("cannot open %s: %s", value + used, strerror(errno));
    if (offset > 0) lseek(fd, (off_t)offset, SEEK_SET); /* fails harmlessly on a device */
    bool ok = stage_fd(placement, target_fd, fd);
    close(fd);
    return ok;
}

static bool add_duplicate(struct placement *placement, const char *value) {
    int target_fd, source_fd;
    if (sscanf(value, "%d:%d", &target_fd, &source_fd) != 2) return fail("dup=%s: expected <fd>:<fd>", value);
    for (int i = 0; i < placement->count; i++)
        if (placement->descriptors[i].target_fd == source_fd)
            return stage_fd(placement, target_fd, placement->descriptors[i].temp_fd);
    return fail("dup=%s: no such descriptor", value);
}

/*
 * Returns the first number above all of the program's descriptors. The number may exceed the program's own
 * RLIMIT_NOFILE, which is applied later.
 */
static int find_first_free_fd(const struct launch_spec *program) {
    static const char *const KEYS[] = {"as", "open", "dup"};
    int first_free_fd = 3;
    for (size_t i = 0; i < sizeof KEYS / sizeof *KEYS; i++)
        for (const char *at = NULL; (at = next_value(program, KEYS[i], at)) != NULL;)
            /* No descriptor can have the number INT_MAX, so the placement then fails. */
            if (atoi(at) >= first_free_fd) first_free_fd = atoi(at) == INT_MAX ? INT_MAX : atoi(at) + 1;
    return first_free_fd;
}

static void raise_limit(int first_free_fd) {
    rlim_t needed = (rlim_t)first_free_fd + MAX_LAUNCH_DESCRIPTORS + 64;
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    if (limit.rlim_cur < needed) limit.rlim_cur = needed;
    if (limit.rlim_max < needed) limit.rlim_max = needed;
    setrlimit(RLIMIT_NOFILE, &limit);
}

bool place_descriptors(const struct launch_spec *program, const struct plan *plan, const struct ends *ends,
                       int *keep_fd) {
    static struct placement placement;
    placement.first_free_fd = find_first_free_fd(program);
    raise_limit(placement.first_free_fd);
    int moved_fd = fcntl(*keep_fd, F_DUPFD_CLOEXEC, placement.first_free_fd);
    if (moved_fd < 0) return fail("cannot duplicate a descriptor: %s", strerror(errno));
    *keep_fd = moved_fd;
    for (const char *at = NULL; (at = next_value(program, "as", at)) != NULL;)
        if (!add_channel_end(&placement, plan, ends, at)) return false;
    for (const char *at = NULL; (at = next_value(program, "open", at)) != NULL;)
        if (!add_file(&placement, at)) return false;
    for (const char *at = NULL; (at = next_value(program, "dup", at)) != NULL;)
        if (!add_duplicate(&placement, at)) return false;
    close_at_exec_from(0);
    for (int i = 0; i < placement.count; i++)
        if (dup2(placement.descriptors[i].temp_fd, placement.descriptors[i].target_fd) < 0)
            return fail("cannot install descriptor %d: %s", placement.descriptors[i].target_fd,
                        strerror(errno));
    return true;
}
