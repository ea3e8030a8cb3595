/*
 * Kills the processes that keep privileges of an unprivileged CRIU after the restore. See criu-guard.h.
 *
 * Every such restore has a time namespace of its own. A process can leave that namespace only from a new user
 * namespace, where CRIU's capability is gone too. The namespace is therefore a mark that a process can
 * neither shed nor forge, unlike its parent or a delegated cgroup.
 */
#include "migration/criu/criu-guard.h"

#include "base/files/text-files.h"
#include "base/process/proc.h"
#include "base/system/linux-calls.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

/* The first scan is delayed, so that the scan does not compete with the end of a migration for a CPU. */
enum { FIRST_DELAY_MS = 100, MAX_DELAY_MS = 10000, SCANS_PER_DELAY = 4 };
enum { MAX_DUMP_DEPTH = 8 };
enum { LIMITS_HARD_COLUMN = 47 }; /* in each line of /proc/PID/limits */

struct guard {
    uid_t uid;
    const struct hard_limits *limits;
    ino_t time_namespace;
};

/* Returns 0 for a thread that has exited. stat(2) would make the kernel create and destroy an inode. */
static ino_t time_namespace_of(pid_t tid) {
    static const char PREFIX[] = "time:[";
    char path[64], target[64] = "";
    snprintf(path, sizeof path, "/proc/%d/ns/time_for_children", tid);
    if (readlink(path, target, sizeof target - 1) < 0 || strncmp(target, PREFIX, strlen(PREFIX)) != 0)
        return 0;
    return strtoul(target + strlen(PREFIX), NULL, 10);
}

/*
 * Whether the thread has CRIU's capability. A thread with further capabilities got them elsewhere, from a
 * setuid program or a user namespace, and lost CRIU's at that moment.
 */
static bool has_criu_capability(const struct __user_cap_data_struct *sets) {
    uint32_t high = sets[1].permitted & ~(uint32_t)CAP_TO_MASK(CAP_WAKE_ALARM);
    return sets[0].permitted == 0 && high == (uint32_t)CAP_TO_MASK(CAP_CHECKPOINT_RESTORE);
}

static bool exceeds_limits(pid_t tid, const struct hard_limits *limits) {
    char text[4096];
    const char *line = read_proc(tid, "limits", text, sizeof text) > 0 ? text : NULL;
    for (int i = 0; i < RLIM_NLIMITS && line != NULL && (line = strchr(line, '\n')) != NULL; i++) {
        if (strlen(++line) <= LIMITS_HARD_COLUMN) break;
        const char *hard = line + LIMITS_HARD_COLUMN;
        if ((*hard == 'u' ? RLIM_INFINITY : strtoull(hard, NULL, 10)) > limits->values[i]) return true;
    }
    return false;
}

/* A setuid program such as sudo may have raised the limits of a process that no longer has the user's UID. */
static bool has_real_uid(pid_t tid, uid_t uid) {
    char text[4096];
    const char *line = read_proc(tid, "status", text, sizeof text) > 0 ? strstr(text, "\nUid:") : NULL;
    return line != NULL && strtoul(line + strlen("\nUid:"), NULL, 10) == uid;
}

static bool read_executable(pid_t pid, char path[PATH_MAX]) {
    char link[32];
    snprintf(link, sizeof link, "/proc/%d/exe", pid);
    ssize_t length = readlink(link, path, PATH_MAX - 1);
    if (length > 0) path[length] = '\0';
    return length > 0;
}

/*
 * Whether the process descends from root's krg-criu-worker. A dump of the restored tree joins the tree's time
 * namespace and has CRIU's capability too, and krg-criu-worker kills whatever that dump leaves behind.
 */
static bool belongs_to_dump(pid_t pid) {
    char own_path[PATH_MAX], path[PATH_MAX], text[1024];
    if (!read_executable(getpid(), own_path)) return false;
    size_t prefix_length = (size_t)(strrchr(own_path, '/') + 1 - own_path);
    for (int i = 0; i < MAX_DUMP_DEPTH; i++) {
        const char *fields = read_stat(pid, text, sizeof text);
        if (fields == NULL || sscanf(fields, "%*c %d", &pid) != 1) return false;
        if (has_real_uid(pid, 0) && read_executable(pid, path) &&
            strncmp(path, own_path, prefix_length) == 0 &&
            strcmp(path + prefix_length, "krg-criu-worker") == 0)
            return true;
    }
    return false;
}

static pid_t next_id(DIR *directory) {
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;)
        if (atoi(entry->d_name) > 0) return atoi(entry->d_name);
    return 0;
}

/*
 * Checks all threads of a process, and kills the process if one thread has kept a privilege. Returns true if
 * the process is proven harmless. A thread that has vanished proves nothing, because execve(2) changes the ID
 * of a thread.
 */
static bool check_process(const struct guard *guard, pid_t pid) {
    char path[32];
    snprintf(path, sizeof path, "/proc/%d/task", pid);
    int pidfd = pidfd_open(pid);
    DIR *threads = pidfd < 0 ? NULL : opendir(path);
    bool is_complete = threads != NULL, are_limits_checked = false, is_privileged = false;
    for (pid_t tid; is_complete && !is_privileged && (tid = next_id(threads)) > 0;) {
        struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3, .pid = tid};
        struct __user_cap_data_struct sets[2];
        is_complete = syscall(SYS_capget, &head, sets) == 0;
        if (!is_complete || (are_limits_checked && !has_criu_capability(sets))) continue;
        ino_t time_namespace = time_namespace_of(tid);
        are_limits_checked = are_limits_checked || time_namespace != 0;
        is_privileged = time_namespace == guard->time_namespace &&
                        (has_criu_capability(sets) ||
                         (has_real_uid(tid, guard->uid) && exceeds_limits(tid, guard->limits)));
    }
    is_privileged = is_privileged && !belongs_to_dump(pid);
    if (is_privileged) syscall(SYS_pidfd_send_signal, pidfd, SIGKILL, NULL, 0);
    if (threads != NULL) closedir(threads);
    if (pidfd >= 0) close(pidfd);
    return is_complete && !is_privileged;
}

/*
 * Whether the main thread is in another time namespace, as for almost all processes of the node. The other
 * threads then need no check: all threads of a process share the user namespace and the last execve(2), and a
 * change of the time namespace needs a new user namespace or a setuid program.
 */
static bool is_unrelated(const struct guard *guard, pid_t pid) {
    ino_t time_namespace = time_namespace_of(pid);
    return time_namespace != 0 && time_namespace != guard->time_namespace;
}

static bool check_all_processes(const struct guard *guard) {
    DIR *processes = opendir("/proc");
    bool is_clean = processes != NULL;
    for (pid_t pid; processes != NULL && (pid = next_id(processes)) > 0;)
        is_clean = (is_unrelated(guard, pid) || check_process(guard, pid)) && is_clean;
    if (processes != NULL) closedir(processes);
    return is_clean;
}

/* Returns the number of processes and threads that the kernel has ever created, or 0 on failure. */
static unsigned long count_forks(void) {
    unsigned long count = 0;
    char *line = NULL;
    size_t size = 0;
    FILE *file = fopen("/proc/stat", "re");
    while (file != NULL && count == 0 && getline(&line, &size, file) > 0)
        if (sscanf(line, "processes %lu", &count) != 1) count = 0;
    free(line);
    if (file != NULL) fclose(file);
    return count;
}

/*
 * A process can evade a scan by forking and exiting. A scan is therefore a proof only if nothing was created
 * meanwhile. The second pass covers a child that was already counted but not yet listed.
 */
static bool scan_is_conclusive(const struct guard *guard) {
    unsigned long forks = count_forks();
    return check_all_processes(guard) && check_all_processes(guard) && count_forks() == forks;
}

_Noreturn static void run_guard(const struct guard *guard, int criu_pidfd, int timeout_ms) {
    struct pollfd criu = {.fd = STDIN_FILENO, .events = POLLIN};
    prctl(PR_SET_NAME, "krg-criu-guard");
    setsid();
    if (chdir("/") != 0 || dup2(criu_pidfd, criu.fd) < 0) _exit(1);
    close_from(STDIN_FILENO + 1);
    while (poll(&criu, 1, timeout_ms) < 0) continue;
    /* A user can freeze the process while it is still root. The scans would then find nothing to kill. */
    if (criu.revents == 0) syscall(SYS_pidfd_send_signal, criu.fd, SIGKILL, NULL, 0);
    for (int delay_ms = FIRST_DELAY_MS;;
         delay_ms = delay_ms < MAX_DELAY_MS / 2 ? 2 * delay_ms : MAX_DELAY_MS) {
        poll(NULL, 0, delay_ms);
        for (int i = 0; i < SCANS_PER_DELAY; i++)
            if (scan_is_conclusive(guard)) _exit(0);
    }
}

bool start_criu_guard(uid_t uid, const struct hard_limits *limits, int timeout_ms) {
    const struct guard guard = {.uid = uid, .limits = limits, .time_namespace = time_namespace_of(getpid())};
    int criu_pidfd = guard.time_namespace == 0 ? -1 : pidfd_open(getpid()), status = 1;
    if (criu_pidfd < 0) return false;
    /* Fork twice, because CRIU treats every child as a process of the restore. */
    pid_t helper = fork();
    if (helper == 0) {
        pid_t child = fork();
        if (child == 0) run_guard(&guard, criu_pidfd, timeout_ms);
        _exit(child < 0);
    }
    while (helper > 0 && waitpid(helper, &status, 0) < 0 && errno == EINTR) continue;
    close(criu_pidfd);
    if (status != 0) errno = EAGAIN;
    return status == 0;
}
