/* The user namespace of a mapped user's sandbox. See user-namespace.h. */
#include "sandbox/homefs/remote/user-namespace.h"

#include "base/files/text-files.h"
#include "base/privileges/privileges.h"
#include "base/system/errors.h"
#include "sandbox/homefs/common/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static int namespace_fd = -1;

int user_namespace_fd(void) {
    return namespace_fd;
}

static bool write_map(pid_t process, const char *name, const char *map) {
    char path[48];
    snprintf(path, sizeof path, "/proc/%d/%s", process, name);
    return write_text(path, map) == 0 || fail("cannot write the %s of the user namespace: %m", name);
}

static bool open_namespace(pid_t process) {
    char path[48];
    snprintf(path, sizeof path, "/proc/%d/ns/user", process);
    namespace_fd = open(path, O_RDONLY | O_CLOEXEC);
    return namespace_fd >= 0 || fail("cannot open the user namespace: %m");
}

bool create_user_namespace(const char *uid_map, const char *gid_map) {
    int lifeline[2];
    char byte;
    if (pipe2(lifeline, O_CLOEXEC) != 0) return fail("cannot create a pipe: %m");
    pid_t child =
        become_namespace_owner() ? (pid_t)syscall(SYS_clone, CLONE_NEWUSER | SIGCHLD, 0, 0, 0, 0) : -1;
    if (child == 0) _exit(close(lifeline[1]) != 0 || read(lifeline[0], &byte, 1) != 0);
    bool ok = ((seteuid(0) == 0 && child > 0) || fail("cannot create a user namespace: %m")) &&
              write_map(child, "uid_map", uid_map) && write_map(child, "gid_map", gid_map) &&
              open_namespace(child);
    close(lifeline[0]);
    close(lifeline[1]);
    if (child > 0) waitpid(child, NULL, 0);
    return ok;
}

/*
 * Replaces the descriptor `target` with the result of `open_file`, which runs in the namespace. No process
 * can leave a user namespace, so a child that shares the descriptor table makes the call. The child sends no
 * SIGCHLD, and so can be waited for even if that signal is ignored. Returns false with errno.
 */
static bool open_in_namespace(int target, int (*open_file)(const void *), const void *argument) {
    int status;
    pid_t child = (pid_t)syscall(SYS_clone, CLONE_FILES, 0, 0, 0, 0);
    if (child == 0) {
        int fd = setns(namespace_fd, CLONE_NEWUSER) == 0 ? open_file(argument) : -1;
        _exit(fd >= 0 && dup3(fd, target, O_CLOEXEC) >= 0 && close(fd) == 0 ? 0 : errno);
    }
    if (child < 0 || waitpid(child, &status, __WALL) != child) return false;
    errno = WIFEXITED(status) ? WEXITSTATUS(status) : EINTR;
    return errno == 0;
}

struct fuse_device {
    int proc, fd;
};

static int open_device(const void *argument) {
    const struct fuse_device *device = argument;
    char path[32];
    snprintf(path, sizeof path, "self/fd/%d", device->fd);
    return openat(device->proc, path, O_RDWR | O_CLOEXEC | O_NONBLOCK);
}

bool reopen_fuse_device(int proc, int device) {
    return open_in_namespace(device, open_device, &(struct fuse_device){proc, device});
}

/* fsopen(2) requires a mount namespace that belongs to the caller's user namespace. */
static int open_fuse_context(const void *options) {
    return unshare(CLONE_NEWNS) == 0 ? create_file_system("fuse", options) : -1;
}

int create_mapped_fuse(const char *const *options) {
    int context = dup(namespace_fd); /* reserves a number */
    if (context < 0 || open_in_namespace(context, open_fuse_context, options)) return context;
    int error = errno;
    close(context);
    errno = error;
    return -1;
}
