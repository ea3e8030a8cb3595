/*
 * The mounter: the process of `krg-homefs remote` that mirrors the home's mounts. See mounter.h.
 *
 * The lookup of a mount point waits for the mounter, and meanwhile blocks every other lookup of that name.
 * The mounter therefore mounts on a stub, an empty directory that the mounter finds in the FUSE root. The
 * reply to the waiting lookup then names the stub. A directory has only one dentry, so the kernel moves the
 * stub to the name, together with the mount. The mounter never looks up a path of the home's.
 *
 * The mounter is privileged, but receives only numbers, and creates only nosuid, nodev FUSE mounts.
 */
#include "sandbox/homefs/remote/mounter.h"

#include "base/io/passed-descriptor.h"
#include "base/process/daemon.h"
#include "base/system/errors.h"
#include "sandbox/homefs/common/mounts.h"
#include "sandbox/homefs/common/syscalls.h"
#include "sandbox/homefs/remote/replayer.h"
#include "sandbox/homefs/remote/user-namespace.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/securebits.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    MAX_MOUNTS = 4096,
    FUSE_HANDLE_TYPE = 0x81, /* FILEID_INO64_GEN: the node ID's high and low half, and the generation */
};
static const unsigned NOSUID_NODEV = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV;

static struct connection {
    uint64_t device;
    int fuse_root; /* mounted in the private namespace */
    int read_ahead;
} connections[MAX_CONNECTIONS];
static uint32_t connection_count;

/* The mounts in the sandbox. Entry 0 is the sandbox's root. */
static struct mount {
    bool is_used;
    int fd;
    uint32_t connection, parent;
    uint64_t stub;
} mounts[MAX_MOUNTS];

static const struct sandbox_config *sandbox;
static struct mounter_setup setup;
/*
 * The kernel clones only mounts of the caller's namespace. The FUSE roots are kept in a private namespace, so
 * that they do not appear in the sandbox's mount table.
 */
static int sandbox_namespace, private_namespace;
static int sys, fuse_path;

/* ---- connections ---- */

/* Opens the fusectl file that aborts the connection. Only the file's owner, the user, may write the file. */
static int open_abort(unsigned minor) {
    char name[32];
    int control = make_mount("fusectl", NOSUID_NODEV, NULL);
    if (control < 0) return -1;
    snprintf(name, sizeof name, "%u/abort", minor);
    int abort = openat(control, name, O_WRONLY | O_CLOEXEC);
    close(control);
    return abort;
}

struct fuse_mount create_fuse_mount(const struct sandbox_config *config, int device, int sys_directory) {
    char fd[16], uid[16], gid[16], path[64];
    struct statx file;
    struct fuse_mount result = {-1, -1, -1};
    snprintf(fd, sizeof fd, "%d", device);
    const bool is_mapped = config->home_user != NULL;
    const struct user *user = is_mapped ? config->home_user : config->user;
    snprintf(uid, sizeof uid, "%u", user->uid);
    snprintf(gid, sizeof gid, "%u", user->gid);
    /*
     * No allow_other: root's file searches and backups cannot enter the mount, and the home node cannot block
     * root's processes.
     */
    const char *const options[] = {"source", config->name, "subtype", "krg",      "fd", fd,  "rootmode",
                                   "40755",  "user_id",    uid,       "group_id", gid,  NULL};
    result.mount = mount_context(
        is_mapped ? create_mapped_fuse(options) : create_file_system("fuse", options), NOSUID_NODEV);
    if (result.mount < 0 || statx(result.mount, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &file) != 0)
        return result;
    snprintf(path, sizeof path, "class/bdi/%u:%u/read_ahead_kb", file.stx_dev_major, file.stx_dev_minor);
    result.read_ahead = openat(sys_directory, path, O_WRONLY | O_CLOEXEC);
    result.abort = open_abort(file.stx_dev_minor);
    return result;
}

void raise_read_ahead(int read_ahead) {
    if (read_ahead < 0) return;
    bool is_set = write(read_ahead, "4096", 4) == 4;
    (void)is_set; /* a failure only makes reads slower */
    close(read_ahead);
}

static void switch_user(uid_t uid) {
    if (setresuid(uid, uid, uid) != 0) _exit(1);
}

static void enter_namespace(int namespace) {
    if (setns(namespace, CLONE_NEWNS) != 0) _exit(1);
}

/* Mounts a FUSE root in the private namespace, which must be current. Returns false with errno. */
static bool add_connection(uint64_t device, int fuse_root, int read_ahead) {
    char name[16];
    snprintf(name, sizeof name, "/%u", connection_count);
    mkdirat(AT_FDCWD, name, 0755);
    if (!attach_mount(dup(fuse_root), open_mount_point(AT_FDCWD, name))) return false;
    connections[connection_count++] = (struct connection){device, fuse_root, read_ahead};
    return true;
}

/* Returns the index of the connection for a file system of the home's, or -errno. Call as root. */
static int connect_device(uint64_t device) {
    char path[32], byte = 0;
    for (uint32_t i = 0; i < connection_count; i++)
        if (connections[i].device == device) return (int)i;
    if (connection_count == MAX_CONNECTIONS) return -ENFILE;
    struct mounter_message message = {.type = MOUNTER_CONNECTION, .connection = connection_count};
    snprintf(path, sizeof path, "self/fd/%d", fuse_path);
    int fuse = openat(setup.proc, path, O_RDWR | O_CLOEXEC | O_NONBLOCK);
    if (fuse < 0) return -errno;
    if (sandbox->home_user != NULL && !reopen_fuse_device(setup.proc, fuse)) {
        int error = errno;
        close(fuse);
        return -error;
    }
    struct fuse_mount created = create_fuse_mount(sandbox, fuse, sys);
    bool is_added = created.mount >= 0 && add_connection(device, created.mount, created.read_ahead);
    int result = is_added ? (int)message.connection : -errno;
    if (is_added && (send_with_fd(setup.holder, &byte, 1, created.abort) != 0 ||
                     send_with_fd(sandbox->mounter, &message, sizeof message, fuse) != 0))
        _exit(1);
    /* An open copy of the device would block this process's own requests forever if the FUSE client died. */
    close(fuse);
    close(created.abort);
    if (is_added) return result;
    close(created.mount);
    close(created.read_ahead);
    return result;
}

/* ---- mounts ---- */

/* Opens a directory that the kernel has cached, as seen through `mount`. Returns -1 with errno on failure. */
static int open_cached(int mount, uint64_t node, uint64_t generation) {
    union {
        struct file_handle head;
        uint32_t words[5];
    } handle = {.words = {3 * sizeof(uint32_t), FUSE_HANDLE_TYPE, (uint32_t)(node >> 32), (uint32_t)node,
                          (uint32_t)generation}};
    return fchdir(mount) != 0 ? -1 : open_by_handle_at(AT_FDCWD, &handle.head, O_PATH | O_CLOEXEC);
}

/* Opens a directory of a connection. Prefers the cached dentry, which a lookup would move to the FUSE root.
 */
static int open_node(uint32_t connection, uint64_t node, uint64_t generation) {
    char name[24];
    int fuse_root = connections[connection].fuse_root, found = open_cached(fuse_root, node, generation);
    snprintf(name, sizeof name, "%llu", (unsigned long long)node);
    return found >= 0 ? found : open_mount_point(fuse_root, name);
}

/* Only a mount of the current namespace, which must be the sandbox's, can be cloned. */
static bool is_attached(const struct mount *mount) {
    int copy = clone_mount(mount->fd, "", false);
    if (copy >= 0) close(copy);
    return copy >= 0 || errno != EINVAL;
}

/*
 * Closes a mount that the kernel has detached, and drops the connection's unused dentries. The file server
 * then closes its descriptors, which keep the home's file system alive.
 */
static void release_mount(struct mount *mount) {
    close(mount->fd);
    mount->is_used = false;
    for (struct mount *child = mounts + 1; child < mounts + MAX_MOUNTS; child++)
        if (child->is_used && &mounts[child->parent] == mount) release_mount(child);
    if (mount->connection != 0) drop_unused_dentries(connections[mount->connection].fuse_root);
}

static void release_detached(uint64_t stub) {
    for (struct mount *mount = mounts + 1; mount < mounts + MAX_MOUNTS; mount++)
        if (mount->is_used && mount->stub == stub && !is_attached(mount)) release_mount(mount);
}

/* A mount may show only a subtree of its file system. The path of a directory outside the subtree is "/". */
static bool shows_directory(const struct mount *mount, const struct mounter_message *request) {
    char path[32], target[2];
    if (mount == mounts || node_of_stub(mount->stub) == request->directory) return true;
    int directory = open_cached(mount->fd, request->directory, request->directory_generation);
    if (directory < 0) return true;
    snprintf(path, sizeof path, "self/fd/%d", directory);
    bool is_outside = readlinkat(setup.proc, path, target, sizeof target) == 1;
    close(directory);
    return !is_outside;
}

static bool lacks_mount(uint32_t parent, const struct mounter_message *request) {
    if (!mounts[parent].is_used || mounts[parent].connection != request->connection) return false;
    for (const struct mount *at = mounts + 1; at < mounts + MAX_MOUNTS; at++)
        if (at->is_used && at->parent == parent && at->stub == request->entry.nodeid) return false;
    return shows_directory(&mounts[parent], request) && (parent == 0 || is_attached(&mounts[parent]));
}

/* Mounts the directory `root` of `connection` on the stub, inside the mount `parent`. Returns 0 or -errno. */
static int attach_to_stub(uint32_t parent, uint32_t connection, int root,
                          const struct mounter_message *request) {
    const struct fuse_entry_out *stub = &request->entry;
    const uint64_t attributes = request->attributes & MIRRORED_ATTRIBUTES;
    struct mount *slot = mounts + 1;
    while (slot < mounts + MAX_MOUNTS && slot->is_used) slot++;
    if (slot == mounts + MAX_MOUNTS) return -ENFILE;
    enter_namespace(private_namespace);
    int mount = clone_mount(root, "", false), error = errno;
    enter_namespace(sandbox_namespace);
    if (mount < 0) return -error;
    const bool is_ready = attributes == 0 || restrict_mount(mount, attributes, false);
    int mount_point = is_ready ? open_cached(mounts[parent].fd, stub->nodeid, stub->generation) : -1;
    if (mount_point < 0 || !attach_mount(dup(mount), mount_point)) {
        error = errno;
        close(mount);
        return -error;
    }
    *slot = (struct mount){true, mount, connection, parent, stub->nodeid};
    return 0;
}

/* Several mounts may show the mount point, and a request does not tell through which mount it came. */
static int mount_everywhere(uint32_t connection, const struct mounter_message *request) {
    const struct fuse_entry_out *entry = &request->entry;
    int stub = open_node(request->connection, entry->nodeid, entry->generation);
    int root = stub < 0 ? -1 : open_node(connection, node_of_stub(entry->nodeid), entry->generation);
    int error = root < 0 ? -errno : 0;
    enter_namespace(sandbox_namespace);
    release_detached(entry->nodeid);
    for (uint32_t parent = 0; error == 0 && parent < MAX_MOUNTS; parent++)
        if (lacks_mount(parent, request)) error = attach_to_stub(parent, connection, root, request);
    close(stub);
    close(root);
    return error;
}

/* Only the user may access the FUSE mounts. Between requests, root is out of reach of `kill -9 -1`. */
static int handle_mount(const struct mounter_message *request) {
    int connection = request->connection < connection_count ? connect_device(request->device) : -EINVAL;
    if (connection < 0) return connection;
    switch_user(sandbox->user->uid);
    int error = mount_everywhere((uint32_t)connection, request);
    switch_user(0);
    raise_read_ahead(connections[connection].read_ahead);
    connections[connection].read_ahead = -1;
    return error;
}

/* ---- setup ---- */

/* Exits when the other end has closed the socket. Returns the passed descriptor, or -1. */
static int receive(int socket, void *message, size_t size) {
    int fd;
    while (poll(&(struct pollfd){.fd = socket, .events = POLLIN}, 1, -1) < 0) continue;
    if (receive_with_fd(socket, message, size, &fd) != 0) _exit(0);
    return fd;
}

/* The namespace's root is an empty tmpfs, so that none of this node's file systems is kept alive. */
static bool create_private_namespace(void) {
    int root = make_mount("tmpfs", NOSUID_NODEV, (const char *const[]){"mode", "0755", NULL});
    sandbox_namespace = openat(setup.proc, "self/ns/mnt", O_RDONLY | O_CLOEXEC);
    if (root < 0 || sandbox_namespace < 0 || unshare(CLONE_NEWNS) != 0) return false;
    private_namespace = openat(setup.proc, "self/ns/mnt", O_RDONLY | O_CLOEXEC);
    return private_namespace >= 0 && attach_mount(dup(root), open_mount_point(AT_FDCWD, "/dev")) &&
           fchdir(root) == 0 && close(root) == 0 && syscall(SYS_pivot_root, ".", ".") == 0 &&
           umount2(".", MNT_DETACH) == 0 && chdir("/") == 0;
}

static void init_mounter(void) {
    /* CAP_DAC_READ_SEARCH is for open_by_handle_at(2), and CAP_DAC_OVERRIDE for the abort files. */
    static const uint64_t CAPABILITIES = 1ULL << CAP_SYS_ADMIN | 1ULL << CAP_SYS_CHROOT | 1ULL << CAP_SETUID |
                                         1ULL << CAP_DAC_READ_SEARCH | 1ULL << CAP_DAC_OVERRIDE;
    const struct user root = {.gid = sandbox->user->gid};
    int kept[] = {setup.holder,     setup.proc,        setup.fuse_root,
                  sandbox->mounter, sandbox->replayer, user_namespace_fd()};
    char byte = 0;
    sigset_t signals;
    sigfillset(&signals);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    close_all_except(STDERR_FILENO + 1, kept, sizeof kept / sizeof *kept - (sandbox->home_user == NULL));
    sys = open("/sys", O_PATH | O_CLOEXEC);
    fuse_path = open("/dev/fuse", O_PATH | O_CLOEXEC);
    if (!create_private_namespace() || !add_connection(ROOT_DEVICE, setup.fuse_root, -1) ||
        !start_replayer(sandbox->user, sandbox->replayer, sandbox->replayer_pid) ||
        prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP) != 0 || !switch_credentials(&root, CAPABILITIES))
        die(EXIT_REFUSED, "cannot start the process that mounts the home node's file systems: %m");
    if (!allow_mounter_syscalls(sandbox->home_user != NULL)) die(EXIT_REFUSED, "%s", failure());
    dup2(fuse_path, STDERR_FILENO); /* the FUSE client reads the holder's status until the pipe is closed */
    if (send_with_fd(setup.holder, &byte, 1, -1) != 0) _exit(1);
    mounts[0] = (struct mount){.is_used = true, .fd = receive(setup.holder, &byte, 1)};
}

void run_mounter(const struct sandbox_config *config, struct mounter_setup descriptors) {
    sandbox = config;
    setup = descriptors;
    init_mounter();
    for (struct mounter_message message;; enter_namespace(private_namespace)) {
        close(receive(sandbox->mounter, &message, sizeof message));
        if (message.type == MOUNTER_MOUNT) {
            message.error = handle_mount(&message);
            if (send_with_fd(sandbox->mounter, &message, sizeof message, -1) != 0) _exit(1);
        } else {
            enter_namespace(sandbox_namespace);
            release_detached(message.entry.nodeid);
        }
    }
}
