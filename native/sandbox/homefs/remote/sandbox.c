/*
 * The holder process, which `krg-homefs remote` forks to build a sandbox and keep its namespaces alive. A
 * sandbox is the environment of one user's migrated processes: a mount namespace whose / is a FUSE mount of
 * the home node's files, and a UTS namespace with the home's host name. Local versions of /proc, /sys, /dev
 * and /run are mounted on top. The mounter (mounter.h) adds the home's other file systems.
 */
#include "sandbox/homefs/remote/sandbox.h"

#include "base/io/passed-descriptor.h"
#include "base/system/errors.h"
#include "sandbox/common/service-names.h"
#include "sandbox/homefs/common/mounts.h"
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/common/run-paths.h"
#include "sandbox/homefs/common/syscalls.h"
#include "sandbox/homefs/remote/mounter.h"
#include "sandbox/homefs/remote/user-namespace.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/capability.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/*
 * A local mount to attach on top of the home's files; layers are attached in order. The node's own mounts are
 * collected while the holder is still root and can reach their sources. They are attached later, because only
 * the user may access the FUSE mount.
 */
struct layer {
    char path[4096];
    int mount;
    bool is_shared; /* a network file system that the home node mounts too */
};
enum { MAX_LAYERS = 300 };

static struct layer layers[MAX_LAYERS];
static size_t layer_count;
static int run_mount;

static const unsigned NOSUID_NODEV = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV;

static void add_layer(const char *path, int mount) {
    if (mount < 0 || layer_count == MAX_LAYERS)
        die(EXIT_REFUSED, "cannot mount this node's %s in the sandbox: %m", path);
    snprintf(layers[layer_count].path, sizeof layers->path, "%s", path);
    layers[layer_count++].mount = mount;
}

/*
 * Adds a bind mount. `attributes` must include nosuid, because a setuid program would load its dynamic loader
 * and libraries from the home node.
 */
static void add_bind_layer(const char *path, const char *source, unsigned attributes) {
    int mount = clone_mount(AT_FDCWD, source, false);
    if (mount >= 0 && !restrict_mount(mount, attributes, false)) mount = -1;
    add_layer(path, mount);
}

/*
 * Adds a bind mount of one of this node's files. The mount keeps the file's owner, mode and ACL, so the
 * user's permissions on this node apply. `parent` is the tmpfs that will be attached at the first component
 * of `path`.
 */
static void add_file_layer(int parent, const char *path, const char *source, unsigned attributes) {
    char name[256];
    snprintf(name, sizeof name, ".%s", strchrnul(path + 1, '/'));
    for (char *slash = strchr(name, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        mkdirat(parent, name, 0755); /* may exist */
        *slash = '/';
    }
    if (mknodat(parent, name, S_IFREG, 0) != 0)
        die(EXIT_REFUSED, "cannot create %s in the sandbox: %m", path);
    add_bind_layer(path, source, attributes);
}

/* The agent puts GPU_LIBRARY_DIRECTORY first in the job's LD_LIBRARY_PATH. */
static void add_gpu_libraries(const struct sandbox_config *sandbox) {
    static const char GPU_LIBRARY_DIRECTORY[] = "/run/krg-gpu";
    for (size_t i = 0; i < sandbox->gpu_library_count; i++) {
        char path[256];
        const char *source = sandbox->gpu_libraries[i], *name = strrchr(source, '/');
        snprintf(path, sizeof path, "%s%s", GPU_LIBRARY_DIRECTORY, name == NULL ? "" : name);
        add_file_layer(run_mount, path, source, NOSUID_NODEV | MOUNT_ATTR_RDONLY);
    }
}

static void add_devices(const struct sandbox_config *sandbox) {
    static const struct {
        const char *name;
        unsigned major, minor;
    } DEVICES[] = {{"null", 1, 3},    {"zero", 1, 5}, {"full", 1, 7}, {"random", 1, 8},
                   {"urandom", 1, 9}, {"tty", 5, 0},  {"ptmx", 5, 2}};
    static const char *const LINKS[][2] = {{"/proc/self/fd", "fd"},
                                           {"fd/0", "stdin"},
                                           {"fd/1", "stdout"},
                                           {"fd/2", "stderr"},
                                           {"/run/" LOG_SERVICE, "log"}};
    int mount = make_mount("tmpfs", MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC,
                           (const char *const[]){"mode", "0755", "size", "64k", NULL});
    bool ok = mount >= 0;
    for (size_t i = 0; ok && i < sizeof DEVICES / sizeof *DEVICES; i++)
        ok =
            mknodat(mount, DEVICES[i].name, S_IFCHR | 0666, makedev(DEVICES[i].major, DEVICES[i].minor)) == 0;
    for (size_t i = 0; ok && i < sizeof LINKS / sizeof *LINKS; i++)
        ok = symlinkat(LINKS[i][0], mount, LINKS[i][1]) == 0;
    ok = ok && mkdirat(mount, "pts", 0755) == 0 && mkdirat(mount, "shm", 0755) == 0;
    add_layer("/dev", ok ? mount : -1);
    for (size_t i = 0; i < sandbox->gpu_device_count; i++)
        add_file_layer(mount, sandbox->gpu_devices[i], sandbox->gpu_devices[i],
                       MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC);
    add_bind_layer("/dev/pts", "/dev/pts", MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC);
}

static void add_run(void) {
    char owner[16];
    snprintf(owner, sizeof owner, "%d", UNPRIVILEGED_UID);
    int mount =
        make_mount("tmpfs", NOSUID_NODEV,
                   (const char *const[]){"mode", "0755", "uid", owner, "gid", owner, "size", "10%", NULL});
    run_mount = dup(mount);
    bool ok = mount >= 0 && mkdirat(mount, "krg", 0755) == 0 && mkdirat(mount, "krg-programs", 0755) == 0;
    bool has_kdat = access("/run/criu.kdat", F_OK) == 0;
    int file = ok && has_kdat ? openat(mount, "criu.kdat", O_CREAT | O_CLOEXEC, 0600) : -1;
    if (file >= 0) close(file);
    add_layer("/run", ok ? mount : -1);
    /* The sockets through which krg's tools reach this node's agent. */
    if (access("/run/krg", F_OK) == 0)
        add_bind_layer("/run/krg", "/run/krg", NOSUID_NODEV | MOUNT_ATTR_RDONLY);
    /*
     * krg's own executables. If a process that was started in the sandbox migrates away, the deputy that
     * replaces the process here is executed from this directory.
     */
    char programs[4096];
    ssize_t length = readlink("/proc/self/exe", programs, sizeof programs - 1);
    programs[length > 0 ? length : 0] = '\0';
    add_bind_layer("/run/krg-programs", dirname(programs), NOSUID_NODEV | MOUNT_ATTR_RDONLY);
    /* CRIU's cache of kernel features, which must describe this node's kernel. */
    if (file >= 0) add_bind_layer("/run/criu.kdat", "/run/criu.kdat", NOSUID_NODEV | MOUNT_ATTR_RDONLY);
}

static void add_sys(void) {
    int mount = clone_mount(AT_FDCWD, "/sys", true);
    if (mount >= 0 && !restrict_mount(mount, MOUNT_ATTR_RDONLY | NOSUID_NODEV, true)) mount = -1;
    add_layer("/sys", mount);
}

static void collect_layers(const struct sandbox_config *sandbox) {
    add_layer("/proc", make_mount("proc", NOSUID_NODEV | MOUNT_ATTR_NOEXEC, (const char *const[]){NULL}));
    add_sys();
    add_devices(sandbox);
    add_run();
    add_gpu_libraries(sandbox);
}

/* Leaves the shared file systems above `path` to the file server. */
static void drop_shared_layers_above(const char *path) {
    size_t kept_count = 0;
    for (const struct layer *at = layers; at < layers + layer_count; at++) {
        size_t length = strlen(at->path);
        if (at->is_shared && strncmp(path, at->path, length) == 0 && path[length] == '/') close(at->mount);
        else layers[kept_count++] = *at;
    }
    layer_count = kept_count;
}

/*
 * Must run with the user's credentials, because users can create FUSE mounts and then change the paths that
 * lead to them. A file system that the user cannot reach here is left to the file server.
 */
static void collect_shared_layers(const struct sandbox_config *sandbox) {
    for (size_t i = 0; i < sandbox->shared_count; i++) {
        int source = open_mount_point(AT_FDCWD, sandbox->shared[i]);
        if (source < 0) continue;
        int mount = layer_count < MAX_LAYERS ? clone_mount(source, "", false) : -1;
        close(source);
        if (mount < 0 || !restrict_mount(mount, NOSUID_NODEV, false)) {
            if (mount >= 0) close(mount);
            /* A parent's layer would show the files that this mount covers on both nodes. */
            drop_shared_layers_above(sandbox->shared[i]);
            continue;
        }
        add_layer(sandbox->shared[i], mount);
        layers[layer_count - 1].is_shared = true;
    }
}

/*
 * Attaches the layers without following symbolic links, so that the home's replies cannot direct a mount
 * outside the home's files. A shared file system is skipped if the user cannot reach its mount point, for
 * example inside another user's private home directory.
 */
static void attach_layers(int root) {
    for (size_t i = 0; i < layer_count; i++) {
        const char *path = layers[i].path;
        int mount_point = open_mount_point(root, path[1] == '\0' ? "." : path + 1);
        if ((mount_point < 0 || !attach_mount(layers[i].mount, mount_point)) && !layers[i].is_shared)
            die(EXIT_REFUSED, "cannot mount %s in the sandbox: %m", path);
    }
}

/* Attaches connection 0 and forks the mounter. Returns a socket to the mounter. */
static int start_mounter(const struct sandbox_config *sandbox, int mount) {
    int ends[2];
    struct mounter_setup setup = {.proc = open("/proc", O_PATH | O_CLOEXEC)};
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0 ||
        !attach_mount(dup(mount), open_mount_point(AT_FDCWD, "/proc")) ||
        (setup.fuse_root = clone_mount(mount, "", false)) < 0)
        die(EXIT_REFUSED, "cannot mount the home node's file system: %m");
    setup.holder = ends[1];
    pid_t mounter = fork();
    if (mounter < 0) die(EXIT_REFUSED, "cannot fork: %m");
    if (mounter == 0) run_mounter(sandbox, setup);
    close(ends[1]);
    close(sandbox->mounter);
    close(sandbox->replayer);
    return ends[0];
}

/* Mounts the home's /, which is a subdirectory of the FUSE root, and returns a descriptor of that mount. */
static int mount_home_root(int fuse_root, int mounter) {
    char byte;
    int root = clone_mount(fuse_root, HOME_ROOT_NAME, false);
    if (root < 0 || !attach_mount(dup(root), open_mount_point(AT_FDCWD, "/proc")))
        die(EXIT_REFUSED, "cannot mount the home node's file system: %m");
    /* The mounter has reported its own failure. */
    if (read(mounter, &byte, 1) != 1 || send_with_fd(mounter, &byte, 1, root) != 0) _exit(EXIT_REFUSED);
    return root;
}

/*
 * Returns a mount of one of the home's paths that a layer is going to cover, or -1. A mount of the mounter's
 * is returned itself and later moved, so that the mounter can add the mounts below.
 */
static int take_from_home(int root, const char *path, bool *is_directory) {
    struct statx file;
    int found = open_mount_point(root, path);
    if (found < 0 || statx(found, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_TYPE, &file) != 0) return -1;
    *is_directory = S_ISDIR(file.stx_mode);
    return (file.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0 ? found : clone_mount(found, "", false);
}

/* Attaches the layers, and then the parts of /dev and /run that come from the home node. */
static void cover_home(const struct sandbox_config *sandbox, int root) {
    struct run_paths run = list_run_paths(root);
    bool is_directory[MAX_RUN_PATHS];
    int shm_mount = take_from_home(root, "dev/shm", is_directory), run_mounts[MAX_RUN_PATHS];
    for (size_t i = 0; i < run.count; i++)
        run_mounts[i] = take_from_home(root, run.paths[i], &is_directory[i]);
    attach_layers(root);
    if (shm_mount >= 0 && !attach_mount(shm_mount, open_mount_point(root, "dev/shm")))
        die(EXIT_REFUSED, "cannot mount /dev/shm: %m");
    setfsuid(UNPRIVILEGED_UID); /* krg-netproxy creates sockets in the same directories */
    for (size_t i = 0; i < run.count; i++)
        if (run_mounts[i] >= 0 &&
            !attach_mount(run_mounts[i], create_run_mount_point(run_mount, run.paths[i], is_directory[i])))
            die(EXIT_REFUSED, "cannot mount /%s: %m", run.paths[i]);
    setfsuid(sandbox->user->uid);
}

/* Makes the home's files the root directory, and detaches the old root. */
static void pivot_to_home(int root) {
    if (fchdir(root) != 0 || syscall(SYS_pivot_root, ".", ".") != 0 || umount2(".", MNT_DETACH) != 0 ||
        fchdir(root) != 0)
        die(EXIT_REFUSED, "cannot make the home node's file system the root directory: %m");
}

/* Also joins a mapped user's namespace, so that root's helpers can open the namespace through the holder. */
static bool become_powerless_root(void) {
    static const struct user ROOT_USER = {0};
    return switch_credentials(&ROOT_USER, 1ULL << CAP_SYS_ADMIN) &&
           (user_namespace_fd() < 0 || setns(user_namespace_fd(), CLONE_NEWUSER) == 0) &&
           keep_capabilities(0);
}

/*
 * Keeps the namespaces alive for as long as the FUSE server runs. Runs as root without capabilities, out of
 * reach of the user's `kill -9 -1`.
 *
 * The lifeline pipe reports EOF when the server exits, but the pipe alone is not enough. A killed server
 * thread may itself be blocked on a FUSE reply, which keeps the pipe open and would block the whole sandbox
 * forever. The holder therefore also watches the pidfd of the supervisor (the holder's parent), and aborts
 * the FUSE connections before exiting.
 */
static _Noreturn void hold_sandbox(int lifeline_fd, int supervisor_fd, int abort, int mounter) {
    enum { MOUNTER_FD = HOLDER_RUN_FD + 1 };
    struct pollfd polled[] = {
        {.fd = 0, .events = POLLIN}, {.fd = 1, .events = POLLIN}, {.fd = MOUNTER_FD, .events = POLLIN}};
    int aborts[MAX_CONNECTIONS] = {2};
    size_t count = 1;
    char byte;
    if (!become_powerless_root()) die(EXIT_REFUSED, "cannot drop privileges: %m");
    mounter = fcntl(mounter, F_DUPFD, MOUNTER_FD + 1);
    if (!allow_holder_syscalls()) die(EXIT_REFUSED, "%s", failure());
    if (write(2, "", 1) != 1) _exit(1); /* reports success; the user can no longer kill this process */
    dup2(lifeline_fd, 0);
    dup2(supervisor_fd, 1);
    dup2(abort, 2);
    dup2(run_mount, HOLDER_RUN_FD);
    dup2(mounter, MOUNTER_FD);
    close_range(MOUNTER_FD + 1, ~0U, 0);
    while (polled[2].revents != 0 || (polled[0].revents == 0 && polled[1].revents == 0)) {
        if (poll(polled, 3, -1) <= 0 || polled[2].revents == 0) continue;
        if (count < MAX_CONNECTIONS && receive_with_fd(MOUNTER_FD, &byte, 1, &aborts[count]) == 0) count++;
        else polled[2].fd = -1;
    }
    /* A write fails if the connection has already ended. */
    while (count > 0)
        if (write(aborts[--count], "1", 1) < 0) continue;
    _exit(0);
}

static _Noreturn void build_sandbox(const struct sandbox_config *sandbox, int lifeline_fd,
                                    int supervisor_fd) {
    const uint64_t setup_capabilities =
        1ULL << CAP_SYS_ADMIN | 1ULL << CAP_SYS_CHROOT | 1ULL << CAP_SETUID | 1ULL << CAP_SETGID;
    umask(0);
    if (unshare(CLONE_NEWNS | CLONE_NEWUTS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        sethostname(sandbox->name, strlen(sandbox->name)) != 0)
        die(EXIT_REFUSED, "cannot create namespaces: %m");
    struct fuse_mount home = create_fuse_mount(sandbox, sandbox->device, open("/sys", O_PATH | O_CLOEXEC));
    if (home.mount < 0) die(EXIT_REFUSED, "cannot mount the home node's file system: %m");
    /* An open copy of the device would block the holder's own file accesses forever if the server died. */
    close(sandbox->device);
    collect_layers(sandbox);
    int mounter = start_mounter(sandbox, home.mount);
    if (!switch_credentials(sandbox->user, setup_capabilities))
        die(EXIT_REFUSED, "cannot switch to the sandbox's user: %m");
    collect_shared_layers(sandbox);
    int root = mount_home_root(home.mount, mounter);
    cover_home(sandbox, root);
    raise_read_ahead(home.read_ahead);
    pivot_to_home(root);
    hold_sandbox(lifeline_fd, supervisor_fd, home.abort, mounter);
}

int start_sandbox_holder(const struct sandbox_config *sandbox, int *lifeline_fd, int *status_fd) {
    int lifeline_pipe[2], status_pipe[2];
    if (pipe2(lifeline_pipe, O_CLOEXEC) != 0 || pipe2(status_pipe, O_CLOEXEC) != 0) return -1;
    int supervisor_fd = (int)syscall(SYS_pidfd_open, getpid(), 0);
    pid_t holder = supervisor_fd >= 0 ? fork() : -1;
    if (holder == 0) {
        dup2(status_pipe[1], 2); /* die() messages go to the parent */
        close(status_pipe[1]);
        close(lifeline_pipe[1]);
        build_sandbox(sandbox, lifeline_pipe[0], supervisor_fd);
    }
    close(supervisor_fd);
    close(lifeline_pipe[0]);
    close(status_pipe[1]);
    *lifeline_fd = lifeline_pipe[1];
    *status_fd = status_pipe[0];
    return holder;
}
