/*
 * Unix socket queries of krg-user-files. The agent uses these queries to list all Unix sockets, and to
 * inspect, rename and remove the socket files on which migrating processes listen. File operations use the
 * recorded credentials and the root directory of the listening process.
 */
#include "base/io/sock-diag.h"
#include "base/privileges/privileges.h"
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/openat2.h>
#include <linux/stat.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { GROUP_OTHER_MODE = 077 };

/*
 * Opens a directory as the process sees it. Links can neither escape the process's root directory nor lead
 * into another process through /proc.
 */
static int open_directory(const struct process_handle *process, const char *path) {
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
                           .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS};
    int root_fd = openat(process->directory, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);
    return root_fd < 0 || !keep_capabilities(0) ? -1
                                                : (int)syscall(SYS_openat2, root_fd, path, &how, sizeof how);
}

/*
 * Returns the directory's birth time as Unix time in milliseconds. Returns 0 if the time is unknown, or if
 * the directory is not private to `uid`.
 */
static long long private_directory_btime_ms(int directory, uid_t uid) {
    struct statx file_stat;
    bool has_btime =
        syscall(SYS_statx, directory, "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, &file_stat) == 0 &&
        (file_stat.stx_mask & STATX_BTIME) != 0;
    if (!has_btime || file_stat.stx_uid != uid || (file_stat.stx_mode & GROUP_OTHER_MODE) != 0) return 0;
    return (long long)file_stat.stx_btime.tv_sec * 1000 + file_stat.stx_btime.tv_nsec / 1000000;
}

static bool is_socket(int directory, const char *name) {
    struct stat file_stat;
    return fstatat(directory, name, &file_stat, AT_SYMLINK_NOFOLLOW) == 0 && S_ISSOCK(file_stat.st_mode);
}

/* Parks, restores or removes a socket file. Returns 0 or an errno. */
static int change_socket_file(SocketFileAction action, int directory, const char *name) {
    char parked_name[NAME_MAX + 1];
    bool parks = action == SOCKET_FILE_ACTION__PARK;
    if (snprintf(parked_name, sizeof parked_name, "%s.krg-moving", name) >= (int)sizeof parked_name)
        return ENAMETOOLONG;
    if (!is_socket(directory, parks ? name : parked_name)) return parks ? ENOENT : 0;
    int result = parks                                   ? renameat(directory, name, directory, parked_name)
                 : action == SOCKET_FILE_ACTION__RESTORE ? renameat(directory, parked_name, directory, name)
                                                         : unlinkat(directory, parked_name, 0);
    return result == 0 ? 0 : errno;
}

/*
 * Switches to the credentials in the query, because a user's process can execute a setuid program at any
 * time. A process of root's tree may have any credentials, and supplies those itself.
 */
static bool become_expected_owner(const SocketFilesQuery *query, const struct process_handle *process) {
    struct stat owner = {.st_uid = query->process->uid, .st_gid = query->gid};
    return (owner.st_uid != 0 || fstat(process->directory, &owner) == 0) && become_owner(&owner);
}

static long long run_socket_action(const SocketFilesQuery *query, char *path) {
    const SocketFileAction action = query->action;
    char *name = strrchr(path, '/');
    struct process_handle process;
    if (name == NULL || !open_expected_process(&process, query->process) ||
        !become_expected_owner(query, &process))
        return action == SOCKET_FILE_ACTION__INSPECT ? 0 : ESRCH;
    *name++ = '\0';
    int directory = open_directory(&process, *path == '\0' ? "/" : path);
    if (action == SOCKET_FILE_ACTION__INSPECT)
        return directory >= 0 && is_socket(directory, name) ? private_directory_btime_ms(directory, getuid())
                                                            : 0;
    return directory < 0 ? errno : change_socket_file(action, directory, name);
}

/* Each action runs in a child, which the user can kill, and returns its result through shared memory. */
void query_socket_files(const SocketFilesQuery *query) {
    long long *value = mmap(NULL, sizeof *value, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (value == MAP_FAILED) die(EXIT_REFUSED, "out of memory");
    for (size_t i = 0; i < query->n_paths; i++) {
        int status;
        *value = query->action == SOCKET_FILE_ACTION__INSPECT ? 0 : ESRCH;
        if (fork_and_wait(&status)) {
            *value = run_socket_action(query, query->paths[i]);
            exit(0);
        }
        print_result(CONTROL(socket_file_result, .value = *value));
    }
    munmap(value, sizeof *value);
}

/* Must be fast: any user can create a million sockets, and every migration lists all of them. */
static void print_socket(void *unused, const struct unix_socket *found) {
    (void)unused;
    print_result(CONTROL(unix_socket_info, .inode = found->inode, .peer = found->peer, .type = found->type,
                         .is_listening = found->is_listening, .is_connected = found->is_connected,
                         .pending_connections = found->pending_connections,
                         .has_file_inode = found->file_inode != 0, .file_inode = found->file_inode,
                         .name = control_bytes(found->name, found->name_size)));
}

static bool is_current_netns(int network) {
    struct stat current, target;
    return stat("/proc/self/ns/net", &current) == 0 && fstat(network, &target) == 0 &&
           current.st_ino == target.st_ino && current.st_dev == target.st_dev;
}

/* Returns the network namespace of the process, or -1 if the process has exited or gained privileges. */
static int open_network(const ExpectedProcess *expected) {
    struct process_handle process;
    if (!open_expected_process(&process, expected)) return -1;
    int network = openat(process.directory, "ns/net", O_RDONLY | O_CLOEXEC);
    if (network >= 0 && !verify_process(&process)) {
        close(network);
        network = -1;
    }
    close_process(&process);
    return network;
}

void query_unix_sockets(const ExpectedProcess *query) {
    int status = 0, network = open_network(query);
    if (network < 0) return;
    if (is_current_netns(network)) status = !list_unix_sockets(print_socket, NULL);
    else if (fork_for_results("the listing of Unix sockets with sock_diag"))
        exit(setns(network, CLONE_NEWNET) != 0 || !list_unix_sockets(print_socket, NULL));
    close(network);
    if (status != 0) die(EXIT_REFUSED, "cannot list Unix sockets with sock_diag");
}
