/*
 * The `descriptors` query of krg-user-files, with which the agent lists the open files of processes, for
 * example before a migration. Most data comes from /proc, which never blocks. The rest comes from stat(2),
 * which can hang on an unresponsive file system.
 *
 * Root may reopen a listed file for the user. Every read therefore goes through the /proc directory of a
 * verified process (base/process/process-handle.h), and never through a PID.
 */
#include "base/process/proc.h"
#include "base/process/process-handle.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "migration/common/root-opened-file.h"
#include "migration/user-files/user-files.h"
#include "sandbox/common/homefs-path.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/kcmp.h>
#include <linux/openat2.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/timerfd.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

enum { MAX_MOUNTS = 64, INFO_BYTES = 4096, MAX_LOCKS = INFO_BYTES / 32 };

static const char TIMER_LINK[] = "anon_inode:[timerfd]";
static const char INOTIFY_LINK[] = "anon_inode:inotify";
static const char EPOLL_LINK[] = "anon_inode:[eventpoll]";
static const char PIDFD_LINK[] = "anon_inode:[pidfd]";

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
 * Prints a mount's ID unless the previous access was to the same mount, so that the agent knows which mount
 * is to blame if this process hangs. Returns false for a mount that is known to be unresponsive.
 */
static bool announce_mount(const struct mount_set *unresponsive, long *announced, long mount) {
    if (contains_mount(unresponsive, mount)) return false;
    if (*announced == mount) return true;
    *announced = mount;
    print_result(CONTROL(descriptors_result, .has_checking_mount = true, .checking_mount = mount));
    return fflush(stdout) == 0;
}

bool become_owner(const struct stat *process) {
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[2] = {
        {.permitted = 1U << CAP_SYS_PTRACE, .effective = 1U << CAP_SYS_PTRACE}};
    gid_t gid = process->st_gid;
    uid_t uid = process->st_uid;
    join_new_keyring();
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
 * Runs stat(2) with the credentials of the process's owner. Uses a short-lived child, because the user can
 * signal a process with those credentials. Returns 0 or an errno.
 */
static int stat_as_owner(int directory, const char *path, struct stat *file_stat) {
    struct stat process;
    int pipe_fds[2], status;
    if (fstat(directory, &process) != 0 || pipe(pipe_fds) != 0) return errno;
    pid_t child = fork();
    if (child == 0) {
        int found = openat(directory, path, O_PATH | O_CLOEXEC); /* the path may require root */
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
static bool print_socket(const struct process_handle *process, const char *name, char *link) {
    struct socket_summary socket;
    struct stat file_stat;
    int fd = pidfd_getfd(process->pidfd, (int)strtol(name, NULL, 10));
    if (fd < 0 || fstat(fd, &file_stat) != 0 || !S_ISSOCK(file_stat.st_mode)) {
        if (fd >= 0) close(fd);
        return false;
    }
    inspect_socket(fd, &socket);
    struct ucred peer = {0};
    if (socket.local[0] == '\0') getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof peer});
    const bool is_foreign = peer.uid != 0 && peer.uid != (uid_t)-1 && peer.uid != process->ref.uid;
    BoundSocket *bound =
        CONTROL(bound_socket, .tcp_state = socket.tcp_state, .local = socket.local, .remote = socket.remote);
    print_open(CONTROL(open_descriptor, .link = link, .pos = socket.traffic, .flags = fcntl(fd, F_GETFL),
                       .mount_id = -1, .tty_index = -1, .size = socket.is_idle,
                       .has_socket_state = socket.state != 0, .socket_state = socket.state,
                       .has_foreign_peer_uid = is_foreign, .foreign_peer_uid = peer.uid,
                       .unsupported_option = (char *)socket.unsupported_option,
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

/* Returns the ID of the file behind the link `path`, or an empty ID unless that file is the user's own. */
static struct unique_id identify_own_file(const struct process_handle *process, const char *path) {
    const int fd = openat(process->directory, path, O_PATH | O_CLOEXEC);
    const struct unique_id id = unique_id_of(fd);
    if (fd >= 0) close(fd);
    return id.owner == process->ref.uid ? id : (struct unique_id){0};
}

/*
 * Checks that the user really has the file with the access mode in `flags`. The mode and the file come from
 * separate reads of /proc, between which the descriptor can be replaced, even in a frozen process that shares
 * its descriptor table. The process can also execute a setuid program, which opens the file and later
 * executes a program of the user again. A copy of the descriptor cannot change. If the process has that open
 * file both before and after a moment in which the process is the user's, the open file is the user's too.
 *
 * Closing a copy flushes the file, so no copy is made of the user's own files, whose mode the user can change
 * anyway, or in a sandbox, where root reopens nothing.
 *
 * Stores the ID of a verified file in `verified`. Returns false if the descriptor has been replaced.
 */
static bool check_access(const struct process_handle *process, const char *path, int number,
                         const struct stat *file, long flags, struct unique_id *verified) {
    if (!(S_ISREG(file->st_mode) || S_ISDIR(file->st_mode)) || (flags & O_PATH) != 0) return true;
    if (process->ref.uid == 0 || geteuid() != 0) return true;
    if (file->st_uid == process->ref.uid) {
        *verified = identify_own_file(process, path);
        return true;
    }
    int copy = copy_process_descriptor(process, number);
    if (copy < 0) return errno != EBADF;
    bool is_same = syscall(SYS_kcmp, getpid(), process->ref.pid, KCMP_FILE, copy, number) == 0 &&
                   is_same_file(copy, file) && ((fcntl(copy, F_GETFL) ^ flags) & (O_ACCMODE | O_PATH)) == 0;
    if (is_same) *verified = unique_id_of(copy);
    close(copy);
    return is_same;
}

/*
 * Whether a path that a file system has reported is one that the kernel could report for the file. A lookup
 * through ".." or a link would also tell the file system's owner which directories exist.
 */
static bool leads_to(const struct process_handle *process, const char *path, const struct stat *file) {
    struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_SYMLINKS};
    struct stat named;
    if (path[0] != '/' || strstr(path, "/../") != NULL) return false;
    int root = openat(process->directory, "root", O_PATH | O_CLOEXEC);
    if (root < 0) return false;
    int fd = (int)syscall(SYS_openat2, root, path, &how, sizeof how);
    close(root);
    if (fd < 0) return false;
    bool is_same = fstat(fd, &named) == 0 && named.st_dev == file->st_dev && named.st_ino == file->st_ino;
    close(fd);
    return is_same;
}

/*
 * If a file on homefs was renamed on the home node, replaces `link` (PATH_MAX bytes) with the current path.
 * The kernel shows the old path until a lookup finds it stale, and then marks the path as deleted. Any FUSE
 * file system can answer the query, so the answer is verified.
 */
static void follow_rename(const struct process_handle *process, const char *path, const struct stat *file,
                          char *link) {
    char name[PATH_MAX + 32], current[PATH_MAX];
    struct stat named;
    const bool is_root_for_user = geteuid() == 0 && process->ref.uid != 0;
    if (is_root_for_user || file->st_nlink == 0 || !(S_ISREG(file->st_mode) || S_ISDIR(file->st_mode)))
        return;
    snprintf(name, sizeof name, "root%s", link);
    if (geteuid() == 0 ? strstr(link, " (deleted)") == NULL
                       : fstatat(process->directory, name, &named, AT_SYMLINK_NOFOLLOW) == 0 &&
                             named.st_dev == file->st_dev && named.st_ino == file->st_ino)
        return;
    int fd = openat(process->directory, path, O_PATH | O_CLOEXEC);
    if (fd < 0) return;
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    ssize_t length = getxattr(name, HOMEFS_PATH_XATTR, current, sizeof current - 1);
    close(fd);
    current[length > 0 ? length : 0] = '\0';
    if (leads_to(process, current, file)) strcpy(link, current);
    else read_proc_link(process->directory, path, link, PATH_MAX);
}

/*
 * Returns the size of the unread events of an inotify descriptor. The descriptor may have been replaced, so
 * the copy is checked before root sends it an ioctl.
 */
static int count_unread_events(const struct process_handle *process, int number) {
    char name[32], link[sizeof INOTIFY_LINK + 1] = "";
    int bytes = 0, copy = copy_process_descriptor(process, number);
    if (copy < 0) return 0;
    snprintf(name, sizeof name, "/proc/self/fd/%d", copy);
    if (readlink(name, link, sizeof link - 1) > 0 && strcmp(link, INOTIFY_LINK) == 0)
        ioctl(copy, FIONREAD, &bytes);
    close(copy);
    return bytes;
}

/*
 * The kernel suspends a periodic timerfd at its first unread expiration, and CRIU would record neither the
 * later expirations nor the time of the next one. timerfd_gettime(2) brings both up to date, and consumes
 * nothing.
 */
static void count_expirations(const struct process_handle *process, int number) {
    struct itimerspec setting;
    int copy = copy_process_descriptor(process, number);
    if (copy < 0) return;
    timerfd_gettime(copy, &setting);
    close(copy);
}

/* /proc does not show a dnotify watch, but F_NOTIFY makes the caller the owner of the open directory. */
static bool has_signal_owner(const struct process_handle *process, int number) {
    struct f_owner_ex owner = {0};
    int copy = copy_process_descriptor(process, number);
    if (copy < 0) return false;
    fcntl(copy, F_GETOWN_EX, &owner);
    close(copy);
    return owner.pid != 0;
}

/*
 * Returns the `f_type` of a file that may be on a kernel-internal mount, and otherwise 0. Such a file is a
 * memfd, or appears to be in "/". Other files are spared the statfs(2), which can be slow.
 */
static long internal_file_system(const struct process_handle *process, const char *path, const char *link) {
    const bool may_be_internal = strrchr(link, '/') == link || strncmp(link, "/memfd:", 7) == 0;
    struct statfs file_system;
    const int fd = may_be_internal ? openat(process->directory, path, O_PATH | O_CLOEXEC) : -1;
    if (fd < 0) return 0;
    const long type = fstatfs(fd, &file_system) == 0 ? file_system.f_type : 0;
    close(fd);
    return type;
}

/* Whether a file has extended attributes that the user has set. CRIU copies a deleted file without them. */
static bool has_user_attributes(const struct process_handle *process, const char *path) {
    static char names[XATTR_LIST_MAX];
    char name[32];
    const int fd = openat(process->directory, path, O_PATH | O_CLOEXEC);
    if (fd < 0) return false;
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    const ssize_t length = listxattr(name, names, sizeof names - 1);
    close(fd);
    names[length > 0 ? length : 0] = '\0';
    for (const char *at = names; at < names + length; at += strlen(at) + 1)
        if (strncmp(at, "user.", strlen("user.")) == 0) return true;
    return false;
}

static void print_descriptor(const struct process_handle *process, const char *name,
                             const struct mount_set *unresponsive, long *announced) {
    char path[32], file[32], info[INFO_BYTES], link[PATH_MAX + 16];
    struct stat file_stat = {0};
    snprintf(path, sizeof path, "fd/%.12s", name);
    snprintf(file, sizeof file, "fdinfo/%.12s", name);
    if (read_proc_link(process->directory, path, link, sizeof link) < 0) {
        if (errno != ENAMETOOLONG) return; /* closed in the meantime */
        snprintf(link, sizeof link, "at descriptor %d", atoi(name));
        return print_open(CONTROL(open_descriptor, .error = ENAMETOOLONG, .link = link), name, &file_stat);
    }
    if (strncmp(link, "socket:", strlen("socket:")) == 0 && print_socket(process, name, link)) return;
    if (!read_process_text(process, file, info, sizeof info)) return;
    long mount = read_fdinfo_number(info, "mnt_id:", 10);
    int error = 0; /* links without a leading "/" are kernel objects such as pipes, and cannot block */
    if (link[0] == '/' && !announce_mount(unresponsive, announced, mount)) error = ETIMEDOUT;
    else if (fstatat(process->directory, path, &file_stat, 0) != 0) error = errno;
    /* Some file systems admit only the user, such as NFS with root_squash. */
    if (error == EACCES && geteuid() == 0) error = stat_as_owner(process->directory, path, &file_stat);
    if (error == ENOENT || error == ESRCH) return;
    /* The /proc entries of an exiting process already belong to root, so the user can no longer read them. */
    if (error == EACCES && readlinkat(process->directory, path, info, 1) < 0) return;
    /* A shell's redirection may have replaced a file with /dev/null, and the old path would name a device. */
    if (S_ISCHR(file_stat.st_mode)) read_proc_link(process->directory, path, link, sizeof link);
    /*
     * Read the offset after the size. Otherwise a process that is appending would appear to write into the
     * middle of the file.
     */
    if (S_ISREG(file_stat.st_mode) && !read_process_text(process, file, info, sizeof info)) return;
    long flags = read_fdinfo_number(info, "flags:", 8);
    struct unique_id verified = {0};
    if (link[0] == '/' && !check_access(process, path, atoi(name), &file_stat, flags, &verified)) return;
    if (strcmp(link, INOTIFY_LINK) == 0) file_stat.st_size = count_unread_events(process, atoi(name));
    if (strcmp(link, TIMER_LINK) == 0) count_expirations(process, atoi(name));
    if (link[0] == '/' && error == 0) follow_rename(process, path, &file_stat, link);
    OpenDescriptor *open =
        CONTROL(open_descriptor, .error = error, .link = link, .pos = read_fdinfo_number(info, "pos:", 10),
                .flags = flags, .mount_id = mount, .tty_index = read_fdinfo_number(info, "tty-index:", 10),
                .size = file_stat.st_size, .verified_id = verified.text[0] == '\0' ? NULL : verified.text);
    uint64_t watched[MAX_WATCHED];
    open->watched = watched;
    /* If the process has replaced the descriptor meanwhile, `link` and `file_stat` describe different files.
     */
    if (strcmp(link, INOTIFY_LINK) == 0) open->n_watched = list_watched_devices(process, file, watched);
    else if (strcmp(link, EPOLL_LINK) == 0) open->n_watched = list_closed_targets(process, file, watched);
    else if (S_ISDIR(file_stat.st_mode) && has_signal_owner(process, atoi(name)))
        watched[open->n_watched++] = file_stat.st_ino;
    if (S_ISREG(file_stat.st_mode)) open->file_system = (uint32_t)internal_file_system(process, path, link);
    open->has_file_system = open->file_system != 0;
    open->has_target_pid = strcmp(link, PIDFD_LINK) == 0;
    if (open->has_target_pid) open->target_pid = (int32_t)read_fdinfo_number(info, "\nPid:", 10);
    open->has_is_semaphore = open->is_semaphore = read_fdinfo_number(info, "eventfd-semaphore:", 10) == 1;
    open->has_is_count_large = open->is_count_large =
        read_fdinfo_number(info, "eventfd-count:", 16) > UINT32_MAX;
    open->terminal_state = read_terminal_state(process, atoi(name), &file_stat);
    open->has_terminal_state = open->terminal_state != 0;
    open->has_is_attributed = open->is_attributed =
        S_ISREG(file_stat.st_mode) && file_stat.st_nlink == 0 && has_user_attributes(process, path);
    open->locks = read_lock_kinds(info, &open->n_locks);
    print_open(open, name, &file_stat);
}

/* Counts the process's descriptors, but stops at `max`, because a process with more is not inspected. */
static long count_descriptors(long pid, long max) {
    char path[64];
    long count = 0;
    snprintf(path, sizeof path, "/proc/%ld/fd", pid);
    DIR *descriptors = opendir(path);
    for (struct dirent *entry; count < max && descriptors != NULL && (entry = readdir(descriptors)) != NULL;)
        count += entry->d_name[0] != '.';
    if (descriptors != NULL) closedir(descriptors);
    return count;
}

/*
 * Whether the process's root directory is a homefs mount (native/sandbox/homefs), which admits only the user
 * and not even root. Returns false while the user may not inspect the process, as before its program has
 * started; root then inspects the process anyway.
 */
static bool is_in_private_sandbox(int directory, struct stat *process) {
    struct stat found;
    return fstat(directory, process) == 0 && fstatat(directory, "fd", &found, 0) == 0 &&
           found.st_uid == process->st_uid && fstatat(directory, "root", &found, 0) != 0 && errno == EACCES;
}

/* Limits the search for deleted files in one process, which may belong to any user. */
enum { MAX_SEARCHED = 1 << 17 };

/* Whether an entry of /proc/PID/fd is a deleted file or a memfd. */
static bool is_unlinked(int directory, const char *name) {
    static const char SUFFIX[] = " (deleted)";
    char link[PATH_MAX + sizeof SUFFIX];
    const ssize_t start = readlinkat(directory, name, link, sizeof link) - (ssize_t)strlen(SUFFIX);
    return start > 0 && link[0] == '/' && memcmp(link + start, SUFFIX, strlen(SUFFIX)) == 0;
}

static bool is_requested(const DescriptorsQuery *query, int directory, const char *name) {
    if (query->only_unlinked) return is_unlinked(directory, name);
    for (size_t i = 0; i < query->n_only_fds; i++)
        if (query->only_fds[i] == atoi(name)) return true;
    return query->n_only_fds == 0;
}

static void print_descriptors(const struct process_handle *process, const DescriptorsQuery *query,
                              const struct mount_set *unresponsive) {
    long announced = LONG_MIN;
    int fd = openat(process->directory, "fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *descriptors = fd < 0 ? NULL : fdopendir(fd);
    uint32_t searched = 0, printed = 0;
    for (struct dirent *entry; descriptors != NULL && (entry = readdir(descriptors)) != NULL;) {
        if (query->only_unlinked && (searched++ == MAX_SEARCHED || printed == query->max_descriptors)) {
            print_result(CONTROL(descriptors_result, .has_is_too_many = true, .is_too_many = true));
            break;
        }
        if (entry->d_name[0] == '.' || !is_requested(query, fd, entry->d_name)) continue;
        print_descriptor(process, entry->d_name, unresponsive, &announced);
        printed++;
    }
    if (descriptors != NULL) closedir(descriptors);
    else if (fd >= 0) close(fd);
}

static void print_descriptors_as_owner(const struct process_handle *process, const DescriptorsQuery *query,
                                       const struct mount_set *unresponsive) {
    struct stat owner;
    if (!is_in_private_sandbox(process->directory, &owner))
        return print_descriptors(process, query, unresponsive);
    if (fork_for_results("the listing of a process's open files")) {
        if (become_owner(&owner)) print_descriptors(process, query, unresponsive);
        exit(0);
    }
}

/* An exiting thread gives up its descriptors, working directory and namespaces, and so seems to differ. */
static bool is_exiting(const struct process_handle *process, long tid) {
    enum { PF_EXITING = 4 };
    char path[48], text[1024];
    unsigned flags = PF_EXITING;
    snprintf(path, sizeof path, "task/%ld/stat", tid);
    const char *fields = read_process_text(process, path, text, sizeof text) ? strrchr(text, ')') : NULL;
    if (fields != NULL) sscanf(fields, ") %*c %*d %*d %*d %*d %*d %u", &flags);
    return (flags & PF_EXITING) != 0;
}

/* A link in /proc/TID/ns, padded with zeros. A link that cannot be read is empty. */
struct namespace_link {
    char target[32];
};

static struct namespace_link read_namespace_link(int task_directory, long tid, const char *name) {
    struct namespace_link link = {0};
    char path[48];
    snprintf(path, sizeof path, "%ld/ns/%s", tid, name);
    if (readlinkat(task_directory, path, link.target, sizeof link.target - 1) < 0) link.target[0] = '\0';
    return link;
}

/*
 * Whether a thread, or its future children, would be in another namespace than the main thread. All threads
 * share the user namespace, and a change of the mount namespace implies CLONE_FS.
 */
static bool has_own_namespace(int task_directory, long pid, long tid) {
    static const struct {
        const char *own, *main;
    } LINKS[] = {{"net", "net"},
                 {"ipc", "ipc"},
                 {"uts", "uts"},
                 {"cgroup", "cgroup"},
                 {"pid_for_children", "pid"},
                 {"time_for_children", "time"}};
    for (size_t i = 0; i < sizeof LINKS / sizeof *LINKS; i++) {
        if (tid == pid && strcmp(LINKS[i].own, LINKS[i].main) == 0) continue;
        const struct namespace_link own = read_namespace_link(task_directory, tid, LINKS[i].own);
        const struct namespace_link expected = read_namespace_link(task_directory, pid, LINKS[i].main);
        if (strcmp(own.target, expected.target) != 0) return true;
    }
    return false;
}

/* Whether a thread has its own descriptor table, working directory or namespace, which CRIU would discard. */
static bool has_private_thread(const struct process_handle *process) {
    const long pid = process->ref.pid;
    int fd = openat(process->directory, "task", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *threads = fd < 0 ? NULL : fdopendir(fd);
    bool is_found = false;
    for (struct dirent *entry; !is_found && threads != NULL && (entry = readdir(threads)) != NULL;) {
        const long tid = strtol(entry->d_name, NULL, 10);
        if (tid <= 0) continue;
        const bool has_own_files = tid != pid && (syscall(SYS_kcmp, pid, tid, KCMP_FILES, 0, 0) > 0 ||
                                                  syscall(SYS_kcmp, pid, tid, KCMP_FS, 0, 0) > 0);
        is_found = (has_own_files || has_own_namespace(fd, pid, tid)) && !is_exiting(process, tid) &&
                   !is_exiting(process, pid);
    }
    if (threads != NULL) closedir(threads);
    else if (fd >= 0) close(fd);
    return is_found;
}

/* Opens the /proc directory of a live thread if the main thread has exited, and otherwise returns -1. */
static int open_surviving_thread(const struct process_handle *process) {
    if (!is_exiting(process, process->ref.pid)) return -1;
    int found = -1, fd = openat(process->directory, "task", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *threads = fd < 0 ? NULL : fdopendir(fd);
    for (struct dirent *entry; found < 0 && threads != NULL && (entry = readdir(threads)) != NULL;) {
        const long tid = strtol(entry->d_name, NULL, 10);
        if (tid > 0 && !is_exiting(process, tid))
            found = openat(fd, entry->d_name, O_PATH | O_DIRECTORY | O_CLOEXEC);
    }
    if (threads != NULL) closedir(threads);
    else if (fd >= 0) close(fd);
    return found;
}

static void print_process(const ExpectedProcess *expected, const DescriptorsQuery *query,
                          const struct mount_set *unresponsive) {
    struct process_handle process;
    print_result(CONTROL(descriptors_result, .has_outer_pid = true, .outer_pid = expected->outer_pid));
    bool is_open = open_expected_process(&process, expected);
    /* The search for unlinked files only compares files, so the thread needs no verification of its own. */
    struct process_handle listed = process;
    const int thread = is_open && query->only_unlinked ? open_surviving_thread(&process) : -1;
    if (thread >= 0) listed.directory = thread;
    if (is_open) print_descriptors_as_owner(&listed, query, unresponsive);
    if (thread >= 0) close(thread);
    if (is_open && !query->only_unlinked && has_private_thread(&process))
        print_result(CONTROL(descriptors_result, .has_has_private_thread = true, .has_private_thread = true));
    if (!is_open || !verify_process(&process))
        print_result(CONTROL(descriptors_result, .has_is_rejected = true, .is_rejected = true));
    close_process(&process);
}

void query_descriptors(const DescriptorsQuery *query) {
    struct mount_set unresponsive = {0};
    long left = (long)query->max_descriptors + 1;
    for (size_t i = 0; i < query->n_unresponsive_mounts; i++)
        add_mount(&unresponsive, query->unresponsive_mounts[i]);
    for (size_t i = 0; i < query->n_processes && left > 0 && !query->only_unlinked; i++)
        left -= count_descriptors(query->processes[i]->outer_pid, left);
    if (left <= 0)
        return print_result(CONTROL(descriptors_result, .has_is_too_many = true, .is_too_many = true));
    for (size_t i = 0; i < query->n_processes; i++) print_process(query->processes[i], query, &unresponsive);
}
