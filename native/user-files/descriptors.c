/*
 * The `descriptors` query of krg-user-files, with which the agent lists the open files of processes, for
 * example before a migration. Most data comes from /proc, which never blocks. The rest comes from stat(2),
 * which can hang on an unresponsive file system.
 */
#include "lib/errors.h"
#include "lib/linux-calls.h"
#include "lib/proc.h"
#include "user-files/user-files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MAX_MOUNTS = 64, INFO_BYTES = 4096, MAX_LOCKS = INFO_BYTES / 32 };

struct mount_set {
    long ids[MAX_MOUNTS];
    int count;
};

static bool contains_mount(const struct mount_set *mounts, long id) {
    for (int i = 0; i < mounts->count; i++)
        if (mounts->ids[i] == id) return true;
    return false;
}

static void add_mount(struct mount_set *mounts, long id) {
    if (mounts->count < MAX_MOUNTS) mounts->ids[mounts->count++] = id;
}

/* Returns the value of a numeric fdinfo field, or -1 if the field is missing. */
static long read_fdinfo_number(const char *info, const char *name, int base) {
    const char *line = strstr(info, name);
    return line == NULL ? -1 : strtol(line + strlen(name), NULL, base);
}

/* Returns the kinds of the locks in fdinfo, which are valid until the next call. */
static char **read_lock_kinds(const char *info, size_t *count) {
    static char texts[MAX_LOCKS][16], *kinds[MAX_LOCKS];
    *count = 0;
    for (const char *at = info; *count < MAX_LOCKS && (at = strstr(at, "lock:")) != NULL; at++) {
        kinds[*count] = texts[*count];
        if (sscanf(at, "lock: %*d: %15s", kinds[*count]) == 1) ++*count;
    }
    return kinds;
}

/* Prints a descriptor, after adding the fields that come from stat(2). */
static void print_open(OpenDescriptor *open, const char *name, const struct stat *file) {
    open->fd = atoi(name);
    open->inode = file->st_ino;
    open->rdev = file->st_rdev;
    open->dev = file->st_dev;
    open->mode = file->st_mode;
    open->allocated_bytes = file->st_blocks * 512;
    open->link_count = file->st_nlink;
    print_result(CONTROL(descriptors_result, .open = open));
}

/*
 * Prints a mount's ID before the first access to the mount, so that the agent knows which mount is to blame
 * if this process hangs. Returns false for a mount that is known to be unresponsive.
 */
static bool announce_mount(const struct mount_set *unresponsive, struct mount_set *announced, long mount) {
    if (contains_mount(unresponsive, mount)) return false;
    if (contains_mount(announced, mount)) return true;
    add_mount(announced, mount);
    print_result(CONTROL(descriptors_result, .has_checking_mount = true, .checking_mount = mount));
    return fflush(stdout) == 0;
}

bool become_owner(const struct stat *process) {
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2] = {
        {.permitted = 1U << CAP_SYS_PTRACE, .effective = 1U << CAP_SYS_PTRACE}};
    gid_t gid = process->st_gid;
    uid_t uid = process->st_uid;
    return syscall(SYS_setgroups, 0, NULL) == 0 && syscall(SYS_setresgid, gid, gid, gid) == 0 &&
           prctl(PR_SET_KEEPCAPS, 1) == 0 && syscall(SYS_setresuid, -1, uid, -1) == 0 &&
           /*
            * A credential change clears the parent-death signal, so set it again. The user can stop this
            * process only after the next call, which changes the real UID.
            */
           prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && syscall(SYS_setresuid, uid, uid, uid) == 0 &&
           syscall(SYS_capset, &head, sets) == 0;
}

/*
 * Runs stat(2) with the credentials of the owner of `pid`. Uses a short-lived child, because the user can
 * signal a process with those credentials. Returns 0 or an errno.
 */
static int stat_as_owner(long pid, const char *path, struct stat *file_stat) {
    char proc_path[64];
    struct stat process;
    int pipe_fds[2], status;
    snprintf(proc_path, sizeof proc_path, "/proc/%ld", pid);
    if (stat(proc_path, &process) != 0 || pipe(pipe_fds) != 0) return errno;
    pid_t child = fork();
    if (child == 0) {
        int found = open(path, O_PATH | O_CLOEXEC); /* before dropping root, which the path may require */
        int error = found < 0                                           ? errno
                    : !become_owner(&process)                           ? EACCES
                    : fstatat(found, "", file_stat, AT_EMPTY_PATH) != 0 ? errno
                                                                        : 0;
        if (error == 0 && write(pipe_fds[1], file_stat, sizeof *file_stat) < 0) error = errno;
        _exit(error);
    }
    close(pipe_fds[1]);
    bool has_result = read(pipe_fds[0], file_stat, sizeof *file_stat) == (ssize_t)sizeof *file_stat;
    close(pipe_fds[0]);
    while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR) continue;
    if (has_result) return 0;
    return child > 0 && WIFEXITED(status) && WEXITSTATUS(status) != 0 ? WEXITSTATUS(status) : EACCES;
}

/*
 * Fast path for sockets, which have no path to resolve and no file system that could block. Inspecting a copy
 * of the descriptor halves the time for a thousand connections. Returns false if no socket could be copied.
 */
static bool print_socket(int process, const char *name, char *link) {
    struct socket_summary socket;
    struct stat file_stat;
    int fd = pidfd_getfd(process, (int)strtol(name, NULL, 10));
    if (fd < 0 || fstat(fd, &file_stat) != 0 || !S_ISSOCK(file_stat.st_mode)) {
        if (fd >= 0) close(fd);
        return false;
    }
    inspect_socket(fd, &socket);
    BoundSocket *bound =
        CONTROL(bound_socket, .tcp_state = socket.tcp_state, .local = socket.local, .remote = socket.remote);
    print_open(CONTROL(open_descriptor, .link = link, .pos = socket.traffic, .flags = fcntl(fd, F_GETFL),
                       .mount_id = -1, .tty_index = -1, .size = socket.is_idle,
                       .internet = socket.local[0] == '\0' ? NULL : bound),
               name, &file_stat);
    close(fd);
    return true;
}

/* A file system that admits only the user tells root the device, and root can open no file there. */
static bool is_same_file(int fd, const struct stat *file) {
    struct stat found;
    struct statx device;
    if (fstat(fd, &found) == 0) return found.st_dev == file->st_dev && found.st_ino == file->st_ino;
    return statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &device) == 0 &&
           makedev(device.stx_dev_major, device.stx_dev_minor) == file->st_dev;
}

/*
 * Whether the access mode in `flags` really belongs to the file. The mode and the file come from separate
 * reads of /proc, between which the descriptor can be replaced, even in a frozen process that shares its
 * descriptor table. Root may later open another user's file with that mode. A copy of the descriptor cannot
 * change, but closing the copy flushes the file, so the process's own files are not checked.
 */
static bool has_access_mode(long pid, int process, const char *name, const struct stat *file, long flags) {
    char path[32];
    struct stat found;
    snprintf(path, sizeof path, "/proc/%ld", pid);
    if (!(S_ISREG(file->st_mode) || S_ISDIR(file->st_mode)) || (flags & O_PATH) != 0 || geteuid() != 0 ||
        (stat(path, &found) == 0 && found.st_uid == file->st_uid))
        return true;
    int copy = pidfd_getfd(process, atoi(name));
    if (copy < 0) return errno == EPERM || errno == EACCES; /* forbidden by a security module */
    bool is_same = is_same_file(copy, file) && ((fcntl(copy, F_GETFL) ^ flags) & (O_ACCMODE | O_PATH)) == 0;
    close(copy);
    return is_same;
}

static void print_descriptor(long pid, int process, const char *name, const struct mount_set *unresponsive,
                             struct mount_set *announced) {
    char path[64], file[32], info[INFO_BYTES], link[PATH_MAX + 16];
    struct stat file_stat = {0};
    snprintf(path, sizeof path, "/proc/%ld/fd/%.12s", pid, name);
    snprintf(file, sizeof file, "fdinfo/%.12s", name);
    ssize_t length = readlink(path, link, sizeof link - 1);
    if (length < 0) return; /* closed in the meantime */
    link[length] = '\0';
    if (strncmp(link, "socket:", strlen("socket:")) == 0 && print_socket(process, name, link)) return;
    if (read_proc((pid_t)pid, file, info, sizeof info) < 0) return;
    long mount = read_fdinfo_number(info, "mnt_id:", 10);
    int error = 0; /* links without a leading "/" are kernel objects such as pipes, and cannot block */
    if (link[0] == '/' && !announce_mount(unresponsive, announced, mount)) error = ETIMEDOUT;
    else if (stat(path, &file_stat) != 0) error = errno;
    /* Some file systems admit only the user, such as NFS with root_squash. */
    if (error == EACCES && geteuid() == 0) error = stat_as_owner(pid, path, &file_stat);
    if (error == ENOENT || error == ESRCH) return;
    /* The /proc entries of an exiting process already belong to root, so the user can no longer read them. */
    if (error == EACCES && readlink(path, info, 1) < 0) return;
    /*
     * Read the offset after the size. Otherwise a process that is appending would appear to write into the
     * middle of the file.
     */
    if (S_ISREG(file_stat.st_mode) && read_proc((pid_t)pid, file, info, sizeof info) < 0) return;
    long flags = read_fdinfo_number(info, "flags:", 8);
    if (link[0] == '/' && !has_access_mode(pid, process, name, &file_stat, flags))
        return; /* replaced in the meantime */
    OpenDescriptor *open =
        CONTROL(open_descriptor, .error = error, .link = link, .pos = read_fdinfo_number(info, "pos:", 10),
                .flags = flags, .mount_id = mount, .tty_index = read_fdinfo_number(info, "tty-index:", 10),
                .size = file_stat.st_size);
    open->locks = read_lock_kinds(info, &open->n_locks);
    print_open(open, name, &file_stat);
}

static DIR *open_descriptors(long pid) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%ld/fd", pid);
    return opendir(path);
}

/* Counts the process's descriptors, but stops at `max`, because a process with more is not inspected. */
static long count_descriptors(long pid, long max) {
    long count = 0;
    DIR *descriptors = open_descriptors(pid);
    for (struct dirent *entry; count < max && descriptors != NULL && (entry = readdir(descriptors)) != NULL;)
        count += entry->d_name[0] != '.';
    if (descriptors != NULL) closedir(descriptors);
    return count;
}

/*
 * Whether the process's root directory is a homefs mount (native/homefs), which admits only the user and not
 * even root. Returns false while the user may not inspect the process, as before its program has started;
 * root then inspects the process anyway.
 */
static bool is_in_private_sandbox(long pid, struct stat *process) {
    char path[64];
    struct stat found;
    snprintf(path, sizeof path, "/proc/%ld", pid);
    if (stat(path, process) != 0) return false;
    snprintf(path, sizeof path, "/proc/%ld/fd", pid);
    if (stat(path, &found) != 0 || found.st_uid != process->st_uid) return false;
    snprintf(path, sizeof path, "/proc/%ld/root", pid);
    return stat(path, &found) != 0 && errno == EACCES;
}

static void print_process(long pid, const struct mount_set *unresponsive, struct mount_set *announced) {
    DIR *descriptors = open_descriptors(pid);
    int process = pidfd_open((pid_t)pid);
    print_result(CONTROL(descriptors_result, .has_outer_pid = true, .outer_pid = (pid_t)pid));
    for (struct dirent *entry; descriptors != NULL && (entry = readdir(descriptors)) != NULL;)
        if (entry->d_name[0] != '.') print_descriptor(pid, process, entry->d_name, unresponsive, announced);
    if (descriptors != NULL) closedir(descriptors);
    if (process >= 0) close(process);
}

static void print_process_as_owner(long pid, const struct mount_set *unresponsive,
                                   struct mount_set *announced) {
    struct stat process;
    int status;
    if (!is_in_private_sandbox(pid, &process)) return print_process(pid, unresponsive, announced);
    if (fork_and_wait(&status)) {
        if (become_owner(&process)) print_process(pid, unresponsive, announced);
        exit(0);
    }
    if (status != 0) die(EXIT_REFUSED, "the listing of the open files of process %ld was interrupted", pid);
}

void query_descriptors(const DescriptorsQuery *query) {
    struct mount_set unresponsive = {0}, announced = {0};
    long left = (long)query->max_descriptors + 1;
    for (size_t i = 0; i < query->n_unresponsive_mounts; i++)
        add_mount(&unresponsive, query->unresponsive_mounts[i]);
    for (size_t i = 0; i < query->n_outer_pids && left > 0; i++)
        left -= count_descriptors(query->outer_pids[i], left);
    if (left <= 0)
        return print_result(CONTROL(descriptors_result, .has_is_too_many = true, .is_too_many = true));
    for (size_t i = 0; i < query->n_outer_pids; i++)
        print_process_as_owner(query->outer_pids[i], &unresponsive, &announced);
}
