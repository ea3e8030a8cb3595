/*
 * Drives CRIU's restore of a migrated process tree (the guest). This code runs in the shim, the guest's
 * parent on the remote node.
 *
 * The first part creates the guest's internal ptys, whose masters belong to the guest itself. These ptys need
 * their original numbers, and stay open until CRIU has restored both sides. The second part starts CRIU and
 * keeps the guest paused until the agent releases the guest.
 */
#include "guests/shim/restore.h"

#include "base/files/text-files.h"
#include "base/process/cgroup-files.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "guests/common/notify-filter.h"
#include "guests/shim/group-leader.h"
#include "guests/shim/launch.h"
#include "guests/shim/monitor-calls.h"
#include "guests/shim/stand-in.h"
#include "guests/shim/user-criu.h"
#include "migration/common/root-opened-file.h"
#include "migration/criu/criu-worker.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * The most ptys to hold open while searching for a given number. Programs do not use higher numbers in
 * practice, and CRIU could not restore them either.
 */
enum { MAX_SKIPPED_PTYS = 1024 };

static int by_index(const void *a, const void *b) {
    return ((const struct internal_pty *)a)->index - ((const struct internal_pty *)b)->index;
}

/*
 * Opens the master of /dev/pts/`index`. The kernel allocates the lowest free number, so all lower numbers are
 * held open temporarily. Returns -1 with errno set; EEXIST means that the number is in use.
 */
static int open_master(const char *path, int index) {
    static int skipped[MAX_SKIPPED_PTYS];
    int count = 0, master = -1, opened_index = -1;
    errno = EEXIST;
    while (opened_index < index && count < MAX_SKIPPED_PTYS) {
        master = open(path, O_RDWR | O_NOCTTY | O_CLOEXEC);
        if (master < 0 || ioctl(master, TIOCGPTN, &opened_index) != 0 || opened_index == index) break;
        skipped[count++] = master;
        master = -1;
        errno = EEXIST;
    }
    if (master >= 0 && opened_index != index) {
        close(master);
        master = -1;
    }
    int error = errno;
    while (count > 0) close(skipped[--count]);
    errno = error;
    return master;
}

static bool is_controlling(const struct plan *plan, int index) {
    for (int i = 0; i < plan->leader_count; i++)
        if (plan->leaders[i].index == index) return true;
    return false;
}

static bool create_internal_pty(struct internal_ptys *ptys, const struct plan *plan,
                                const struct internal_pty *spec) {
    int unlocked = 0, slave = -1;
    int master = open_master(spec->path, spec->index);
    if (master < 0 && errno == EEXIST)
        return fail("terminal /dev/pts/%d is already in use on the target", spec->index);
    if (master < 0)
        return fail("cannot create terminal /dev/pts/%d on the target: %s", spec->index, strerror(errno));
    ptys->masters[ptys->count] = master;
    ptys->slaves[ptys->count++] = -1;
    /*
     * Open the slave only for a controlling terminal. A slave that was opened and closed causes a hangup for
     * readers of the master, whereas a slave that was never opened does not.
     */
    if (!is_controlling(plan, spec->index)) return true;
    if (ioctl(master, TIOCSPTLCK, &unlocked) == 0)
        slave = ioctl(master, TIOCGPTPEER, O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK);
    ptys->slaves[ptys->count - 1] = slave;
    return slave >= 0 ||
           fail("cannot open terminal /dev/pts/%d on the target: %s", spec->index, strerror(errno));
}

bool internal_ptys_create(struct internal_ptys *ptys, struct plan *plan) {
    bool ok = true;
    if (plan->internal_pty_count == 0) return true;
    qsort(plan->internal_ptys, (size_t)plan->internal_pty_count, sizeof plan->internal_ptys[0], by_index);
    /*
     * Lock out other shims, because the pty numbers that their open_master() holds would appear to be in use.
     */
    int lock_fd = open("/dev/pts", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (lock_fd >= 0) flock(lock_fd, LOCK_EX);
    for (int i = 0; i < plan->internal_pty_count && ok; i++)
        ok = create_internal_pty(ptys, plan, &plan->internal_ptys[i]);
    if (lock_fd >= 0) close(lock_fd);
    if (!ok) internal_ptys_close(ptys);
    return ok;
}

void internal_ptys_resize(const struct internal_ptys *ptys, const struct plan *plan) {
    for (int i = 0; i < ptys->count; i++) ioctl(ptys->masters[i], TIOCSWINSZ, &plan->internal_ptys[i].size);
}

static bool export_variable(const char *name, FILE *text, char **value) {
    if (fclose(text) != 0) return false;
    return (*value)[0] == '\0' || setenv(name, *value, 1) == 0;
}

static bool export_leaders(const struct plan *plan, int channel_master) {
    char *value = NULL;
    size_t size;
    int channel = -1;
    FILE *text = open_memstream(&value, &size);
    if (text == NULL) return false;
    if (channel_master >= 0 && ioctl(channel_master, TIOCGPTN, &channel) != 0) channel = -1;
    for (int i = 0; i < plan->leader_count; i++) {
        int index = plan->leaders[i].index == CHANNEL_TERMINAL ? channel : plan->leaders[i].index;
        if (index >= 0) fprintf(text, "%s%u:%d", ftell(text) == 0 ? "" : ",", plan->leaders[i].pid, index);
    }
    return export_variable("KRG_LEADERS", text, &value);
}

static bool export_masters(const struct internal_ptys *ptys, const struct plan *plan, pid_t holder) {
    char *value = NULL;
    size_t size;
    FILE *text = open_memstream(&value, &size);
    if (text == NULL) return false;
    fprintf(text, "%d", holder);
    char separator = ';';
    for (int i = 0; i < ptys->count; i++) {
        for (int j = 0; j < plan->master_holder_count; j++) {
            if (plan->master_holders[j].index != plan->internal_ptys[i].index) continue;
            fprintf(text, "%c%u:%d", separator, plan->master_holders[j].pid, ptys->masters[i]);
            separator = ',';
        }
    }
    return export_variable("KRG_MASTERS", text, &value);
}

bool internal_ptys_export(const struct internal_ptys *ptys, const struct plan *plan, pid_t holder,
                          int channel_master) {
    if (plan->preload == NULL) return true;
    if (plan->detached != NULL && setenv("KRG_DETACHED", plan->detached, 1) != 0) return false;
    return setenv("LD_PRELOAD", plan->preload, 1) == 0 && export_leaders(plan, channel_master) &&
           export_masters(ptys, plan, holder);
}

void internal_ptys_close(struct internal_ptys *ptys) {
    if (ptys->holder > 0) kill(ptys->holder, SIGKILL);
    ptys->holder = 0;
    for (int i = 0; i < ptys->count; i++) {
        close(ptys->masters[i]);
        if (ptys->slaves[i] >= 0) close(ptys->slaves[i]);
    }
    ptys->count = 0;
}

/*
 * The restore itself. The shim pauses the guest by not answering CRIU's post-restore notification until the
 * agent sends RELEASE. A program launched by remote exec is paused through the same interface.
 */

/*
 * Sets up CRIU's standard streams. If the tree has no session of its own (--shell-job), CRIU takes the
 * terminal from its standard input.
 */
static bool open_streams(const struct ends *ends, int out) {
    int in = ends->pty.channel == NULL ? -1 : pty_open_slave(&ends->pty, O_RDWR);
    if (in < 0) in = open("/dev/null", O_RDONLY);
    else fcntl(in, F_SETFL, O_RDWR);
    return in >= 0 && out >= 0 && dup2(in, 0) == 0 && dup2(out, 1) == 1 && dup2(out, 2) == 2;
}

/* Marks all descriptors close-on-exec, except the standard streams and the guest's channel ends. */
static void keep_guest_ends(const struct ends *ends) {
    close_at_exec_from(3);
    for (int i = 0; i < ends->count; i++)
        if (ends->guest_ends[i].fd >= 0) fcntl(ends->guest_ends[i].target_fd, F_SETFD, 0);
}

static const char *become_guest(const struct plan *plan) {
    if (plan->notify_filter != NULL && !install_notify_filter(plan->notify_filter))
        return "cannot install the guest's seccomp filter";
    if (plan->cgroup != NULL && join_cgroup(plan->cgroup) != 0) return "cannot join the cgroup";
    return NULL;
}

static const char *prepare_criu(const struct plan *plan, const struct ends *ends,
                                const struct internal_ptys *ptys, pid_t shim, int log) {
    setpgid(0, leader_group()); /* the guest inherits the group, unless its root leads one */
    join_new_keyring();
    umask(022);
    if (!open_streams(ends, log)) return "cannot open the log";
    const char *problem = guard_user_restore(&plan->criu, -1);
    if (problem == NULL) problem = become_guest(plan);
    if (problem != NULL) return problem;
    pid_t holder = ptys->holder > 0 ? ptys->holder : shim;
    if (!internal_ptys_export(ptys, plan, holder, ends->pty.channel == NULL ? -1 : ends->pty.channel->io.fd))
        return "cannot pass the terminals to CRIU";
    if (!place_ends(ends)) return "cannot install the descriptors";
    keep_guest_ends(ends);
    reset_signals();
    if (plan->criu.user != NULL) grant_to_user_criu(plan, ends);
    if (plan->criu.user == NULL && plan->criu.sandbox_holder == NULL) return NULL;
    return enter_criu_context(&plan->criu);
}

_Noreturn static void exec_criu(const struct plan *plan, const struct ends *ends,
                                const struct internal_ptys *ptys, pid_t shim, int socket, int log) {
    const char *problem = prepare_criu(plan, ends, ptys, shim, log);
    if (problem == NULL) {
        swrk_exec(plan->arguments, socket);
        problem = "cannot execute CRIU";
    }
    dprintf(2, "Error (krg-shim): %s: %s\n", problem, strerror(errno));
    _exit(127);
}

/*
 * Returns a descriptor of the guest's working directory if the guest's user may not enter that directory, and
 * 0 otherwise.
 */
static int restricted_cwd_fd(const struct plan *plan, const struct ends *ends) {
    for (int i = plan->channel_count; plan->directory > 0 && i < ends->count; i++)
        if (ends->guest_ends[i].target_fd == plan->directory)
            return fcntl(ends->guest_ends[i].fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    return 0;
}

void enter_restricted_directory(const struct restore *restore) {
    if (restore->directory > 0 && fchdir(restore->directory) != 0) kill_self();
}

void leave_restricted_directory(struct restore *restore) {
    if (restore->directory <= 0) return;
    close(restore->directory);
    restore->directory = 0;
    /*
     * CRIU shares the shim's working directory and must leave too, or CRIU would write its statistics file
     * there.
     */
    if (chdir("/") != 0 || unshare(CLONE_FS) != 0) return;
    umask(077);
}

/* Opens the log for reading, and returns a descriptor for CRIU's output, or -1. */
static int open_log(struct restore *restore, const struct plan *plan) {
    int ends[2];
    if (plan->criu.user != NULL) {
        if (!open_criu_log(&plan->criu, ends)) return -1;
        restore->log = ends[0];
        return ends[1];
    }
    if (plan->log != NULL) restore->log = open(plan->log, O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    return open(plan->log == NULL ? "/dev/null" : plan->log, O_WRONLY | O_APPEND | O_CLOEXEC);
}

bool start_criu(struct restore *restore, const struct plan *plan, struct ends *ends,
                struct internal_ptys *ptys) {
    int child_end;
    if (plan->criu.user != NULL && !prepare_user_criu(plan, ends, ptys)) return false;
    if (!swrk_pair(&restore->socket, &child_end)) return fail("cannot create a socket: %s", strerror(errno));
    int log = open_log(restore, plan);
    if (log < 0) return fail("cannot open the log: %s", strerror(errno));
    restore->directory = restricted_cwd_fd(plan, ends);
    const pid_t shim = getpid();
    restore->criu = clone_sibling(SIBLING_CRIU, restore->directory > 0 ? CLONE_FS : 0, 0);
    if (restore->criu < 0) return fail("cannot fork: %s", strerror(errno));
    if (restore->criu == 0) exec_criu(plan, ends, ptys, shim, child_end, log);
    close(log);
    close(child_end);
    ends->pty.guest_group = leader_group();
    pty_update_foreground(&ends->pty);
    return true;
}

bool request_restore(struct restore *restore, const struct plan *plan) {
    if (swrk_send(restore->socket, plan->request, plan->request_size)) return true;
    return fail("cannot send the request to CRIU: %s", strerror(errno));
}

bool begin_launch(struct restore *restore, const struct plan *plan, struct ends *ends) {
    restore->is_launch = true;
    restore->socket = start_launch(plan, ends);
    return restore->socket >= 0;
}

/*
 * Reads a message from the launched child. A single byte means that the child is ready, and a longer message
 * is an error. EOF means that the child has called execve or has exited.
 */
static enum restore_event read_launch_event(struct restore *restore) {
    long size = swrk_receive(restore->socket, (unsigned char *)restore->launch_error,
                             sizeof restore->launch_error - 1);
    if (size == 0) {
        close(restore->socket);
        restore->socket = -1;
        return RESTORE_RESUMED;
    }
    if (size < 0) return RESTORE_NO_EVENT;
    restore->launch_error[size] = '\0';
    return size == 1 ? RESTORE_PAUSED : RESTORE_FAILED;
}

enum restore_event read_restore_event(struct restore *restore) {
    static unsigned char message[CRIU_MAX_BYTES];
    struct criu_response response;
    long size;
    if (restore->is_launch) return read_launch_event(restore);
    while ((size = swrk_receive(restore->socket, message, sizeof message)) > 0) {
        /* Only notifications matter here. CRIU's exit status reports the final result. */
        if (!parse_criu_response(message, (size_t)size, &response) || response.type != CRIU_NOTIFY) continue;
        /*
         * CRIU has read the files that it opens by relative path and creates the first process next. Changing
         * the shim's directory also changes CRIU's directory.
         */
        if (strcmp(response.stage, "pre-restore") == 0 && restore->directory > 0)
            monitor_do(MONITOR_ENTER_DIRECTORY);
        /* post-restore is the last stage at which a rejection makes CRIU undo the restore. */
        if (strcmp(response.stage, "post-restore") == 0) return RESTORE_PAUSED;
        swrk_ack_notify(restore->socket, true);
        if (strcmp(response.stage, "post-resume") == 0) return RESTORE_RESUMED;
    }
    /* CRIU closes its end some time before it exits, and poll(2) would report the EOF until then. */
    if (size == 0) abort_restore(restore);
    return RESTORE_NO_EVENT;
}

bool release_guest(struct restore *restore) {
    if (restore->is_launch) return restore->socket >= 0 && swrk_send(restore->socket, "y", 1);
    return restore->socket >= 0 && swrk_ack_notify(restore->socket, true);
}

void abort_restore(struct restore *restore) {
    if (restore->socket < 0) return;
    close(restore->socket); /* CRIU treats a closed socket as a rejection at any stage */
    restore->socket = -1;
}

/* Selects the first error that is not harmless (see agent/platform/criu/criu.ts), or else the last line. */
void read_log_error(struct restore *restore, char *text, size_t size) {
    enum { MAX_LOG_LINES = 1000 }; /* a user's CRIU can make the log arbitrarily large */
    char line[512];
    bool is_error = false;
    FILE *log = restore->log < 0 ? NULL : fdopen(restore->log, "r");
    text[0] = '\0';
    if (log == NULL) return;
    restore->log = -1;
    for (int i = 0; i < MAX_LOG_LINES && !is_error && fgets(line, sizeof line, log) != NULL; i++) {
        bool error = strstr(line, "Error") != NULL;
        line[strcspn(line, "\n")] = '\0';
        if (line[0] == '\0' || strstr(line, "RLIMIT_NOFILE for self") != NULL) continue;
        snprintf(text, size, "%s", line);
        is_error = error;
    }
    fclose(log);
}
