/*
 * The holder process, which `krg-homefs remote` forks to build a sandbox and keep its namespaces alive. A
 * sandbox is the environment of one user's migrated processes: a mount namespace whose / is a FUSE mount of
 * the home node's files, and a UTS namespace with the home's host name. Local versions of /proc, /sys, /dev
 * and /run are mounted on top.
 */
#include "homefs/remote/sandbox.h"

#include "homefs/mounts.h"
#include "homefs/protocol.h"
#include "homefs/syscalls.h"
#include "lib/errors.h"
#include "lib/service-names.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/capability.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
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
    /* The node's /dev/pts would let a tainted tree read and write the user's other terminals. */
    if (sandbox->is_confined)
        add_layer("/dev/pts", make_mount("devpts", MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC,
                                         (const char *const[]){"max", "64", NULL}));
    else add_bind_layer("/dev/pts", "/dev/pts", MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC);
}

static void add_run(const struct sandbox_config *sandbox) {
    char name[32], owner[16];
    snprintf(owner, sizeof owner, "%d", UNPRIVILEGED_UID);
    int mount =
        make_mount("tmpfs", NOSUID_NODEV,
                   (const char *const[]){"mode", "0755", "uid", owner, "gid", owner, "size", "10%", NULL});
    run_mount = dup(mount);
    snprintf(name, sizeof name, "user/%u", sandbox->user->uid);
    bool ok = mount >= 0 && mkdirat(mount, "krg", 0755) == 0 && mkdirat(mount, "user", 0755) == 0 &&
              mkdirat(mount, "krg-programs", 0755) == 0 && mkdirat(mount, name, 0700) == 0 &&
              fchownat(mount, name, sandbox->user->uid, sandbox->user->gid, 0) == 0;
    bool has_kdat = access("/run/criu.kdat", F_OK) == 0;
    int file = ok && has_kdat ? openat(mount, "criu.kdat", O_CREAT | O_CLOEXEC, 0600) : -1;
    if (file >= 0) close(file);
    add_layer("/run", ok ? mount : -1);
    /* The sockets through which krg's tools reach this node's agent. */
    if (!sandbox->is_confined && access("/run/krg", F_OK) == 0)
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

static void collect_layers(const struct sandbox_config *sandbox) {
    /* A tainted tree sees only the processes in its Landlock domain (lib/confine-guest.h). */
    const char *const proc_options[] = {"hidepid", sandbox->is_confined ? "ptraceable" : "off", NULL};
    add_layer("/proc", make_mount("proc", NOSUID_NODEV | MOUNT_ATTR_NOEXEC, proc_options));
    int system = clone_mount(AT_FDCWD, "/sys", true);
    if (system >= 0 && !restrict_mount(system, MOUNT_ATTR_RDONLY | NOSUID_NODEV, true)) system = -1;
    add_layer("/sys", system);
    add_devices(sandbox);
    add_run(sandbox);
}

/*
 * Must run with the user's credentials, because users can create FUSE mounts and then change the paths that
 * lead to them. A file system that the user cannot reach here is left to the file server.
 */
static void collect_shared_layers(const struct sandbox_config *sandbox) {
    for (size_t i = 0; i < sandbox->shared_count && layer_count < MAX_LAYERS; i++) {
        int source = open_mount_point(AT_FDCWD, sandbox->shared[i]);
        if (source < 0) continue;
        int mount = clone_mount(source, "", false);
        close(source);
        if (mount < 0 || !restrict_mount(mount, NOSUID_NODEV, false)) continue;
        add_layer(sandbox->shared[i], mount);
        layers[layer_count - 1].is_shared = true;
    }
}

static int mount_home(const struct sandbox_config *sandbox) {
    char device[16], uid[16], gid[16];
    snprintf(device, sizeof device, "%d", sandbox->device);
    snprintf(uid, sizeof uid, "%u", sandbox->user->uid);
    snprintf(gid, sizeof gid, "%u", sandbox->user->gid);
    /*
     * No allow_other: root's file searches and backups cannot enter the mount, and the home node cannot block
     * root's processes.
     */
    int mount = make_mount("fuse", NOSUID_NODEV,
                           (const char *const[]){"source", sandbox->name, "subtype", "krg", "fd", device,
                                                 "rootmode", "40755", "user_id", uid, "group_id", gid, NULL});
    if (mount < 0) die(EXIT_REFUSED, "cannot mount the home node's file system: %m");
    return mount;
}

/*
 * Opens the mount's read_ahead_kb setting. The default of 128 KiB gives less than half the throughput. The
 * file must be opened as root, and is written later, once the kernel has negotiated with the home.
 */
static int open_read_ahead(int mount) {
    struct statx file;
    char path[64];
    if (statx(mount, "", AT_EMPTY_PATH, 0, &file) != 0) return -1;
    snprintf(path, sizeof path, "/sys/class/bdi/%u:%u/read_ahead_kb", file.stx_dev_major, file.stx_dev_minor);
    return open(path, O_WRONLY | O_CLOEXEC);
}

/* Opens the fusectl file that aborts the FUSE connection. Returns -1 if there is no such file. */
static int open_abort(int mount) {
    struct statx file;
    char name[32];
    int control = make_mount("fusectl", NOSUID_NODEV, NULL);
    if (control < 0) return -1;
    int abort = -1;
    if (statx(mount, "", AT_EMPTY_PATH, 0, &file) == 0) {
        snprintf(name, sizeof name, "%u/abort", file.stx_dev_minor);
        abort = openat(control, name, O_WRONLY | O_CLOEXEC);
    }
    close(control);
    return abort;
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

/* Mounts the home's /, which is a subdirectory of the FUSE root, and returns a descriptor of that mount. */
static int mount_home_root(int mount) {
    int fuse_root = dup(mount);
    if (fuse_root < 0 || !attach_mount(mount, open_mount_point(AT_FDCWD, "/proc"))) return -1;
    int top = clone_mount(fuse_root, HOME_ROOT_NAME, false), root = dup(top);
    return root >= 0 && attach_mount(top, open_mount_point(AT_FDCWD, "/proc")) ? root : -1;
}

/* Makes the home's files the root directory, and detaches the old root. */
static void pivot_to_home(int mount, int read_ahead) {
    int root = mount_home_root(mount);
    if (root < 0) die(EXIT_REFUSED, "cannot mount the home node's file system: %m");
    int shm_mount = clone_mount(root, "dev/shm", false); /* the home's /dev/shm covers the local one */
    attach_layers(root);
    if (shm_mount >= 0 && !attach_mount(shm_mount, open_mount_point(root, "dev/shm")))
        die(EXIT_REFUSED, "cannot mount /dev/shm: %m");
    bool set = read_ahead >= 0 && write(read_ahead, "4096", 4) == 4;
    (void)set; /* a failure only makes reads slower */
    if (fchdir(root) != 0 || syscall(SYS_pivot_root, ".", ".") != 0 || umount2(".", MNT_DETACH) != 0 ||
        chdir("/") != 0)
        die(EXIT_REFUSED, "cannot make the home node's file system the root directory: %m");
}

/*
 * Keeps the namespaces alive for as long as the FUSE server runs. Runs as root without capabilities, out of
 * reach of the user's `kill -9 -1`.
 *
 * The lifeline pipe reports EOF when the server exits, but the pipe alone is not enough. A killed server
 * thread may itself be blocked on a FUSE reply, which keeps the pipe open and would block the whole sandbox
 * forever. The holder therefore also watches the pidfd of the supervisor (the holder's parent), and aborts
 * the FUSE connection before exiting.
 */
static _Noreturn void hold_sandbox(int lifeline_fd, int supervisor_fd, int abort) {
    static const struct user ROOT_USER = {0};
    struct pollfd poll_entries[] = {{.fd = 0, .events = POLLIN}, {.fd = 1, .events = POLLIN}};
    if (!switch_credentials(&ROOT_USER, 0)) die(EXIT_REFUSED, "cannot drop privileges: %m");
    if (!allow_holder_syscalls()) die(EXIT_REFUSED, "%s", failure());
    if (write(2, "", 1) != 1) _exit(1); /* reports success; the user can no longer kill this process */
    dup2(lifeline_fd, 0);
    dup2(supervisor_fd, 1);
    dup2(abort, 2);
    dup2(run_mount, HOLDER_RUN_FD);
    close_range(HOLDER_RUN_FD + 1, ~0U, 0);
    while (poll(poll_entries, 2, -1) < 0 && errno == EINTR) continue;
    ssize_t written = write(2, "1", 1);
    (void)written; /* the write fails if the connection has already ended */
    _exit(0);
}

static _Noreturn void build_sandbox(const struct sandbox_config *sandbox, int lifeline_fd,
                                    int supervisor_fd) {
    const uint64_t setup_capabilities =
        1ULL << CAP_SYS_ADMIN | 1ULL << CAP_SYS_CHROOT | 1ULL << CAP_SETUID | 1ULL << CAP_SETGID;
    umask(0);
    int namespace_flags = CLONE_NEWNS | CLONE_NEWUTS;
    if (sandbox->is_confined) namespace_flags |= CLONE_NEWIPC | (sandbox->has_network ? 0 : CLONE_NEWNET);
    if (unshare(namespace_flags) != 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        sethostname(sandbox->name, strlen(sandbox->name)) != 0)
        die(EXIT_REFUSED, "cannot create namespaces: %m");
    int mount = mount_home(sandbox), read_ahead = open_read_ahead(mount), abort = open_abort(mount);
    /* An open copy of the device would block the holder's own file accesses forever if the server died. */
    close(sandbox->device);
    collect_layers(sandbox);
    if (!switch_credentials(sandbox->user, setup_capabilities))
        die(EXIT_REFUSED, "cannot switch to the sandbox's user: %m");
    collect_shared_layers(sandbox);
    pivot_to_home(mount, read_ahead);
    hold_sandbox(lifeline_fd, supervisor_fd, abort);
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
