/*
 * Unix socket queries of krg-user-files. The agent uses these queries to list all Unix sockets, and to
 * inspect, rename and remove the socket files on which migrating processes listen. File operations use the
 * credentials and the root directory of the listening process.
 */
#include "lib/errors.h"
#include "lib/sock-diag.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/openat2.h>
#include <linux/stat.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { GROUP_OTHER_MODE = 077 };

static bool drop_capabilities(void) {
    struct __user_cap_header_struct head = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct none[2] = {0};
    return syscall(SYS_capset, &head, none) == 0;
}

/*
 * Opens a directory as the process sees it. Links can neither escape the process's root directory nor lead
 * into another process through /proc.
 */
static int open_directory(long pid, const char *path) {
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
                           .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS};
    char root[64];
    snprintf(root, sizeof root, "/proc/%ld/root", pid);
    int root_fd = open(root, O_PATH | O_DIRECTORY | O_CLOEXEC);
    return root_fd < 0 || !drop_capabilities() ? -1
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

/*
 * Parks a socket file by renaming the file to NAME.krg-moving (`action` 'p'), renames the file back ('r'), or
 * removes the parked file ('u'). Returns 0 or an errno. The last two actions succeed if no parked file
 * exists.
 */
static int change_socket_file(char action, int directory, const char *name) {
    char parked_name[NAME_MAX + 1];
    if (snprintf(parked_name, sizeof parked_name, "%s.krg-moving", name) >= (int)sizeof parked_name)
        return ENAMETOOLONG;
    if (!is_socket(directory, action == 'p' ? name : parked_name)) return action == 'p' ? ENOENT : 0;
    int result = action == 'p'   ? renameat(directory, name, directory, parked_name)
                 : action == 'r' ? renameat(directory, parked_name, directory, name)
                                 : unlinkat(directory, parked_name, 0);
    return result == 0 ? 0 : errno;
}

static long long run_socket_action(long pid, char action, char *path) {
    char proc_path[64], *name = strrchr(path, '/');
    struct stat process;
    snprintf(proc_path, sizeof proc_path, "/proc/%ld", pid);
    if (name == NULL || stat(proc_path, &process) != 0 || !become_owner(&process))
        return action == 'i' ? 0 : ESRCH;
    *name++ = '\0';
    int directory = open_directory(pid, *path == '\0' ? "/" : path);
    if (action == 'i')
        return directory >= 0 && is_socket(directory, name)
                   ? private_directory_btime_ms(directory, process.st_uid)
                   : 0;
    return directory < 0 ? errno : change_socket_file(action, directory, name);
}

/*
 * Each argument is "PID ACTION PATH" and gets a number as its reply. For the action `inspect`, the reply is
 * the result of private_directory_btime_ms() for the socket's directory. For `park`, `restore` and `unlink`,
 * the reply is the result of change_socket_file().
 */
void query_socket_files(void) {
    for (const char *arg; (arg = next_arg()) != NULL; putchar('\0')) {
        static char path[PATH_MAX];
        char action;
        int status, at = 0;
        long pid;
        if (sscanf(arg, "%ld %c%*s %n", &pid, &action, &at) != 2 || at == 0)
            die(EXIT_USAGE, "invalid socket file request %s", arg);
        snprintf(path, sizeof path, "%s", arg + at); /* not sscanf: the path may contain newlines */
        if (fork_and_wait(&status)) {
            printf("%lld", run_socket_action(pid, action, path));
            exit(0);
        }
    }
}

/* Must be fast: any user can create a million sockets, and every migration lists all of them. */
static void print_socket(void *unused, const struct unix_socket *found) {
    static const char DIGITS[] = "0123456789abcdef";
    (void)unused;
    printf("%u %u %d %d %u ", found->inode, found->peer, found->type, found->is_listening,
           found->pending_connections);
    for (size_t i = 0; i < found->name_size; i++) {
        putchar_unlocked(DIGITS[(unsigned char)found->name[i] >> 4]);
        putchar_unlocked(DIGITS[found->name[i] & 15]);
    }
    putchar('\0');
}

static bool is_current_netns(const char *path) {
    struct stat current, target;
    return stat("/proc/self/ns/net", &current) == 0 && stat(path, &target) == 0 &&
           current.st_ino == target.st_ino && current.st_dev == target.st_dev;
}

/*
 * The argument is a PID. The reply has "INODE PEER TYPE LISTENING PENDING NAME" for each Unix socket in that
 * process's network namespace, with the name in hexadecimal.
 */
void query_unix_sockets(void) {
    char path[64];
    int status = 0;
    const char *arg = next_arg();
    snprintf(path, sizeof path, "/proc/%.20s/ns/net", arg == NULL ? "" : arg);
    while (arg != NULL) arg = next_arg();
    if (is_current_netns(path)) {
        status = !list_unix_sockets(print_socket, NULL);
    } else if (fork_and_wait(&status)) {
        int network = open(path, O_RDONLY | O_CLOEXEC);
        if (network < 0) exit(0); /* the process has exited */
        exit(setns(network, CLONE_NEWNET) != 0 || !list_unix_sockets(print_socket, NULL));
    }
    if (status != 0) die(EXIT_REFUSED, "cannot list Unix sockets with sock_diag");
}
