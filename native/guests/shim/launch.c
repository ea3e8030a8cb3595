/*
 * Remote exec in the shim: starts a new program on this node instead of restoring a migrated program with
 * CRIU.
 *
 * The shim creates a process (the child) with the PID that the requesting process (such as krgrun) has on the
 * home node, and gives the child the state that the launch specification describes. The child pauses before
 * execve until the agent releases the child.
 */
#include "guests/shim/launch.h"

#include "base/files/text-files.h"
#include "base/process/cgroup-files.h"
#include "base/process/daemon.h"
#include "base/process/exec-command.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "guests/common/launch-spec.h"
#include "guests/common/notify-filter.h"
#include "guests/shim/group-leader.h"
#include "guests/shim/stand-in.h"
#include "migration/common/trusted-links.h"
#include "migration/criu/criu-worker.h"
#include "sandbox/common/sandbox.h"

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
#include <termios.h>
#include <unistd.h>

static bool enter_cgroup(const struct plan *plan) {
    return plan->cgroup == NULL || join_cgroup(plan->cgroup) == 0 ||
           fail("cannot join the cgroup: %s", strerror(errno));
}

/*
 * Makes the child a group or session leader if it was one at home. Otherwise the child joins the group of
 * group-leader.h, just as it belonged to another process's group at home.
 */
static bool apply_leadership(SessionRole role, const struct ends *ends) {
    if (role == SESSION_ROLE__LEADS_NOTHING)
        return setpgid(0, leader_group()) == 0 || fail("cannot join a process group: %s", strerror(errno));
    if (role == SESSION_ROLE__LEADS_GROUP)
        return setpgid(0, 0) == 0 || fail("cannot create a process group: %s", strerror(errno));
    if (setsid() < 0) return fail("cannot create a session: %s", strerror(errno));
    if (role != SESSION_ROLE__LEADS_TERMINAL || ends->pty.channel == NULL) return true;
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

static bool enter_planned_sandbox(const struct plan *plan) {
    const char *holder = plan->criu.sandbox_holder;
    if (holder == NULL) return true;
    return plan->mapped_uid != 0 ? enter_mapped_sandbox(holder) : enter_sandbox(holder);
}

/* Performs the steps that need root. Afterwards the child has no privilege that the program will not have. */
static bool become_user(const struct plan *plan, const struct ends *ends, int socket) {
    close_shim_descriptors(ends, socket);
    if (plan->notify_filter != NULL && !install_notify_filter(plan->notify_filter))
        return fail("cannot install the guest's seccomp filter: %s", strerror(errno));
    return enter_cgroup(plan) && apply_leadership(plan->privileged->role, ends) &&
           apply_privileged_resources(plan->privileged->resources) &&
           apply_login_uid(plan->privileged->credentials, plan->mapped_uid) && enter_planned_sandbox(plan) &&
           apply_credentials(plan->privileged->credentials);
}

/* Decodes and applies the rest of the launch specification, as the user. Returns NULL after fail(). */
static const ProgramState *prepare_program(const struct plan *plan, const struct ends *ends, int *socket) {
    const ProgramState *program = decode_program((const unsigned char *)plan->program, plan->program_size);
    if (program == NULL || !apply_cwd_and_umask(program) || !place_descriptors(program, plan, ends, socket))
        return NULL;
    return apply_attributes(program) && apply_limits(plan->privileged->resources) ? program : NULL;
}

_Noreturn static void run_launched_child(const struct plan *plan, const struct ends *ends, int socket) {
    prctl(PR_SET_NAME, "krg-launching"); /* lets the agent tell this process from a shim */
    const ProgramState *program =
        become_user(plan, ends, socket) ? prepare_program(plan, ends, &socket) : NULL;
    const bool ok = program != NULL;
    const char *message = ok ? "" : failure();
    if (send(socket, ok ? "y" : message, ok ? 1 : strlen(message), MSG_NOSIGNAL) < 0 || !ok) _exit(1);
    wait_for_release(socket);
    apply_deferred_state(program);
    program_name = "krgrun";
    if (program->file != NULL) exec_file_or_die(program->file, program->args);
    exec_or_die(program->args);
}

int start_launch(const struct plan *plan, struct ends *ends) {
    int shim_end, child_end;
    if (!swrk_pair(&shim_end, &child_end)) {
        fail("cannot create a socket: %s", strerror(errno));
        return -1;
    }
    /*
     * A background program that reads the terminal immediately must be stopped, so the terminal's foreground
     * flag has to be correct before the program starts.
     */
    if (plan->privileged->is_background) ends->pty.foreground = false;
    const pid_t child = clone_sibling(SIBLING_ROOT, 0, (pid_t)plan->root);
    if (child == 0) run_launched_child(plan, ends, child_end);
    if (child < 0) fail("cannot create process %u: %s", plan->root, strerror(errno));
    close(child_end);
    close_guest_ends(ends);
    if (child > 0) return shim_end;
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

static bool add_channel_end(struct placement *placement, int fd, const LaunchDescriptor *wanted) {
    if (fd < 0) return fail("descriptor %d: no such channel", wanted->fd);
    if (fcntl(fd, F_SETFL, (int)wanted->flags & SETTABLE_FLAGS) != 0)
        return fail("cannot set the flags of descriptor %d: %s", wanted->fd, strerror(errno));
    return stage_fd(placement, wanted->fd, fd);
}

/* Returns the guest end of the shared file whose first descriptor is `fd`, or NULL. */
static const struct guest_end *find_shared_file(const struct plan *plan, const struct ends *ends, int fd) {
    for (int i = 0; i < plan->channel_count; i++)
        if (plan->channels[i].kind == KIND_FILE && plan->channels[i].holder_fd == fd)
            return &ends->guest_ends[i];
    return NULL;
}

static bool add_file(struct placement *placement, const LaunchDescriptor *wanted,
                     const struct guest_end *shared) {
    if (shared != NULL && shared->fd >= 0) return stage_fd(placement, wanted->fd, shared->fd);
    /* With O_APPEND, homefs bypasses the page cache. krg-offsets clears the flag (offset-keeper.h). */
    int flags =
        ((int)wanted->flags & ~CREATION_FLAGS) | O_NOCTTY | O_CLOEXEC | (shared != NULL ? O_APPEND : 0);
    int fd = (int)open_via_trusted_links(AT_FDCWD, wanted->path, flags, 0);
    if (fd < 0) return fail("cannot open %s: %s", wanted->path, strerror(-fd));
    if (wanted->offset > 0) lseek(fd, wanted->offset, SEEK_SET); /* fails harmlessly on a device */
    bool ok = stage_fd(placement, wanted->fd, fd);
    close(fd);
    return ok;
}

static bool add_duplicate(struct placement *placement, const LaunchDescriptor *wanted) {
    for (int i = 0; i < placement->count; i++)
        if (placement->descriptors[i].target_fd == wanted->duplicate_of)
            return stage_fd(placement, wanted->fd, placement->descriptors[i].temp_fd);
    return fail("descriptor %d: no such original", wanted->fd);
}

/*
 * Returns the first number above all of the program's descriptors. The number may exceed the program's own
 * RLIMIT_NOFILE, which is applied later.
 */
static int find_first_free_fd(const ProgramState *program) {
    int highest_fd = STDERR_FILENO;
    for (size_t i = 0; i < program->n_descriptors; i++)
        if (program->descriptors[i]->fd > highest_fd) highest_fd = program->descriptors[i]->fd;
    /* No descriptor can have the number INT_MAX, so the placement then fails. */
    return highest_fd == INT_MAX ? INT_MAX : highest_fd + 1;
}

static void raise_limit(int first_free_fd) {
    rlim_t needed = (rlim_t)first_free_fd + MAX_LAUNCH_DESCRIPTORS + 64;
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
    if (limit.rlim_cur < needed) limit.rlim_cur = needed;
    if (limit.rlim_max < needed) limit.rlim_max = needed;
    setrlimit(RLIMIT_NOFILE, &limit);
}

bool place_descriptors(const ProgramState *program, const struct plan *plan, const struct ends *ends,
                       int *keep_fd) {
    static struct placement placement;
    placement.first_free_fd = find_first_free_fd(program);
    raise_limit(placement.first_free_fd);
    int moved_fd = fcntl(*keep_fd, F_DUPFD_CLOEXEC, placement.first_free_fd);
    if (moved_fd < 0) return fail("cannot duplicate a descriptor: %s", strerror(errno));
    *keep_fd = moved_fd;
    for (size_t i = 0; i < program->n_descriptors; i++) {
        const LaunchDescriptor *wanted = program->descriptors[i];
        if (wanted->has_channel &&
            !add_channel_end(&placement, guest_end_fd(plan, ends, wanted->channel), wanted))
            return false;
        if (wanted->path != NULL && !add_file(&placement, wanted, find_shared_file(plan, ends, wanted->fd)))
            return false;
    }
    for (size_t i = 0; i < program->n_descriptors; i++)
        if (program->descriptors[i]->has_duplicate_of && !add_duplicate(&placement, program->descriptors[i]))
            return false;
    close_at_exec_from(0);
    for (int i = 0; i < placement.count; i++)
        if (dup2(placement.descriptors[i].temp_fd, placement.descriptors[i].target_fd) < 0)
            return fail("cannot install descriptor %d: %s", placement.descriptors[i].target_fd,
                        strerror(errno));
    return true;
}
