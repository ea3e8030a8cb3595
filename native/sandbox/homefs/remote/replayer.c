/*
 * krg-replayer, which makes the kernel emit inotify events. See replayer.h.
 *
 * The kernel checks permissions before it sends a FUSE request, and a guest may watch files that the user
 * cannot change. The replayer therefore has the capabilities that override file permissions. None of this
 * node's files exists in the replayer's mount namespace.
 */
#include "sandbox/homefs/remote/replayer.h"

#include "base/process/daemon.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/common/syscalls.h"

#include <linux/capability.h>
#include <linux/securebits.h>
#include <stdio.h>
#include <sys/inotify.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FUSE_HANDLE_TYPE = 0x81 }; /* FILEID_INO64_GEN */
static const int PATH_FLAGS = O_PATH | O_NOFOLLOW | O_CLOEXEC;

/* Makes a FUSE root the working directory. The mounter mounts connection N on /N. */
static bool enter_connection(uint32_t device) {
    char path[16];
    struct statx root;
    for (unsigned index = 0;; index++) {
        snprintf(path, sizeof path, "/%u", index);
        if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC | AT_SYMLINK_NOFOLLOW, 0, &root) != 0) return false;
        if (root.stx_dev_minor == device) return chdir(path) == 0;
    }
}

/* Opens a file whose inode the kernel has cached, as it has for every watched file. */
static int open_handle(struct node_handle node, int flags) {
    union {
        struct file_handle head;
        uint32_t words[5];
    } handle = {.words = {3 * sizeof(uint32_t), FUSE_HANDLE_TYPE, 0, node.id, node.generation}};
    return open_by_handle_at(AT_FDCWD, &handle.head, flags);
}

/* A directory without a dentry cannot be opened by its handle, and gets a dentry in the FUSE root first. */
static int open_node(struct node_handle node) {
    char number[16];
    int fd = node.id == FUSE_ROOT_ID ? open(".", PATH_FLAGS) : open_handle(node, PATH_FLAGS);
    if (fd >= 0) return fd;
    snprintf(number, sizeof number, "%u", node.id);
    int named = open(number, PATH_FLAGS);
    if (named < 0) return -1;
    fd = open_handle(node, PATH_FLAGS);
    close(named);
    return fd;
}

/* A change of the mtime alone causes IN_MODIFY, and a change of both times causes IN_ATTRIB. */
static int touch(int fd, const char *name, uint32_t event) {
    const struct timespec times[] = {{.tv_nsec = event == IN_MODIFY ? UTIME_OMIT : UTIME_NOW},
                                     {.tv_nsec = UTIME_NOW}};
    return utimensat(fd, name, times, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW);
}

static int close_after_writing(int fd, const struct place *place) {
    static const int FLAGS = O_WRONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC;
    struct statx file;
    if (statx(fd, place->name, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC, STATX_TYPE, &file) !=
        0)
        return -1;
    if (!S_ISREG(file.stx_mode)) return 0;
    int writer = place->name[0] == '\0' ? open_handle(place->node, FLAGS) : openat(fd, place->name, FLAGS);
    return writer < 0 ? -1 : close(writer);
}

/* The kernel emits IN_DELETE_SELF when it frees a dentry of an inode whose link count is 0. */
static int finish_deletion(int fd, const struct replay_step *step) {
    char number[16];
    struct statx file;
    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_TYPE | STATX_NLINK, &file) != 0) return -1;
    if (file.stx_nlink > 0) return 0;
    snprintf(number, sizeof number, "%u", step->place.node.id);
    if (S_ISDIR(file.stx_mode)) return unlinkat(AT_FDCWD, number, AT_REMOVEDIR);
    touch(fd, "", IN_ATTRIB);
    int directory = open_handle(step->other.node, PATH_FLAGS);
    if (directory < 0) return 0;
    /* The lookup finds the dentry stale. */
    statx(directory, step->other.name, AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC, 0, &file);
    return close(directory);
}

static int move(int from, const struct replay_step *step) {
    int to = open_node(step->other.node);
    if (to < 0) return -1;
    int result = renameat(from, step->place.name, to, step->other.name), error = errno;
    close(to);
    errno = error;
    return result;
}

/* Returns 0, or -1 with errno. */
static int make_call(int fd, const struct replay_step *step) {
    const char *name = step->place.name;
    switch (step->event) {
    case IN_CREATE: return step->is_directory ? mkdirat(fd, name, 0) : mknodat(fd, name, S_IFREG, 0);
    case IN_DELETE: return unlinkat(fd, name, step->is_directory ? AT_REMOVEDIR : 0);
    case IN_MOVE: return move(fd, step);
    case IN_DELETE_SELF: return finish_deletion(fd, step);
    case IN_CLOSE_WRITE: return close_after_writing(fd, &step->place);
    default: return touch(fd, name, step->event);
    }
}

/* Returns 0 or an errno value. */
static int replay(struct replay_step *step) {
    step->place.name[NAME_MAX] = step->other.name[NAME_MAX] = '\0';
    if (!enter_connection(step->device)) return ENODEV;
    int fd = open_node(step->place.node);
    if (fd < 0) return ESTALE;
    int error = make_call(fd, step) == 0 ? 0 : errno;
    close(fd);
    return error;
}

/* Only the user may access the FUSE mounts. Between steps, root is out of reach of `kill -9 -1`. */
static _Noreturn void run_replayer(const struct user *user, int socket) {
    static const uint64_t CAPABILITIES =
        1ULL << CAP_SETUID | 1ULL << CAP_DAC_READ_SEARCH | 1ULL << CAP_DAC_OVERRIDE | 1ULL << CAP_FOWNER;
    const struct user root = {.gid = user->gid};
    set_helper_title("krg-replayer");
    close_all_except(STDIN_FILENO, &socket, 1);
    if (prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP) != 0 || !switch_credentials(&root, CAPABILITIES) ||
        !allow_replayer_syscalls())
        _exit(1);
    for (struct replay_step step; read(socket, &step, sizeof step) == (ssize_t)sizeof step;) {
        if (setresuid(user->uid, user->uid, user->uid) != 0) break;
        const struct replay_result result = {step.serial, replay(&step)};
        if (setresuid(0, 0, 0) != 0 || write(socket, &result, sizeof result) < 0) break;
    }
    _exit(0);
}

bool start_replayer(const struct user *user, int socket, _Atomic uint32_t *pid) {
    pid_t child = fork();
    if (child == 0) run_replayer(user, socket);
    if (child > 0) *pid = (uint32_t)child;
    close(socket);
    return child > 0;
}
