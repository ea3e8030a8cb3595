/*
 * The root broker of `krg-pages fetch`, and the worker's functions that call the broker. The worker may be
 * under an attacker's control, so the broker checks every request. A request has a fixed size, and the only
 * part that originates on another node is the name of an image file.
 */
#include "migration/pages/fetch-broker.h"

#include "base/io/passed-descriptor.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/process/daemon.h"
#include "base/system/errors.h"
#include "migration/pages/images.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/magic.h>
#include <linux/openat2.h>
#include <linux/userfaultfd.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

/* Matches the amount of data that `krg-pages serve` keeps in flight. */
static const int RECEIVE_WINDOW_BYTES = 1 << 22;

enum operation { OPEN_IMAGE, OPEN_CGROUP_FILE, ENABLE_UFFD_EVENTS, WIDEN_RECEIVE_WINDOW };

/* The reply is an errno value, with a descriptor if the operation opens a file. */
struct request {
    uint32_t operation, option;
    char path[1024];
};

/* Waits without a timeout. Returns false at end of file. */
static bool await_message(int socket, void *message, size_t size, int *fd) {
    while (receive_with_fd(socket, message, size, fd) != 0)
        if (errno != ETIMEDOUT) return false;
    return true;
}

/* ---- the broker; these functions return a descriptor, or -1 with errno ---- */

static int deny(int fd) {
    if (fd >= 0) close(fd);
    errno = EPERM;
    return -1;
}

static bool is_checkpoint; /* the directory becomes a checkpoint */

/*
 * The agent adds files that root trusts to a checkpoint's directory, such as the manifest, possibly while the
 * worker still runs. None of those files has one of these names (agent/checkpoint/store.ts).
 */
static bool is_criu_image_name(const char *name) {
    const char *suffix = strrchr(name, '.');
    return suffix != NULL
               ? strcmp(suffix, ".img") == 0
               : strcmp(name, "stats-dump") == 0 || strncmp(name, "hashes-", strlen("hashes-")) == 0;
}

/* The agent lists and removes the files, however small they are. CRIU writes one per thread, and a few per
 * process. */
enum { MAX_IMAGE_FILES = 16384 };
static unsigned created_files;

static int open_or_create(int directory, const char *name) {
    const int flags = O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;
    int fd = openat(directory, name, flags);
    if (fd >= 0 || errno != ENOENT) return fd;
    if (created_files == MAX_IMAGE_FILES) return errno = EMLINK, -1;
    created_files++;
    return openat(directory, name, flags | O_CREAT, 0600);
}

/* An existing file must be one that root has created. */
static int open_image(int directory, const char *name, bool truncate) {
    struct stat status;
    if (!is_safe_image_name(name, strlen(name)) || (is_checkpoint && !is_criu_image_name(name)))
        return deny(-1);
    int fd = open_or_create(directory, name);
    if (fd < 0) return -1;
    if (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode) || status.st_uid != 0 || status.st_nlink != 1 ||
        (truncate && status.st_size > 0 && ftruncate(fd, 0) != 0))
        return deny(fd);
    return fd;
}

static bool is_guest_cgroup(const char *path, const char *id) {
    const char *slash = strrchr(path, '/'), *dot = strrchr(id, '.');
    if (slash == NULL || dot == NULL) return false;
    size_t length = (size_t)(dot - id);
    return strlen(slash + 1) == length && memcmp(slash + 1, id, length) == 0;
}

static int open_cgroup_file(const char *path, const char *id, bool is_kill) {
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS};
    struct statfs file_system;
    if (!is_guest_cgroup(path, id)) return deny(-1);
    int cgroup = (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
    if (cgroup < 0) return -1;
    if (fstatfs(cgroup, &file_system) != 0 || file_system.f_type != CGROUP2_SUPER_MAGIC) return deny(cgroup);
    int fd = is_kill ? openat(cgroup, "cgroup.kill", O_WRONLY | O_CLOEXEC)
                     : openat(cgroup, "cgroup.events", O_RDONLY | O_CLOEXEC);
    close(cgroup);
    return fd;
}

/*
 * An unprivileged CRIU leaves UFFDIO_API to this program (migration/preload/unprivileged.c). A CRIU that runs
 * as root has already made the call, and the second call fails harmlessly.
 */
static void enable_uffd_events(int fd) {
    struct uffdio_api api = {.api = UFFD_API,
                             .features = UFFD_FEATURE_EVENT_FORK | UFFD_FEATURE_EVENT_REMAP |
                                         UFFD_FEATURE_EVENT_REMOVE | UFFD_FEATURE_EVENT_UNMAP};
    ioctl(fd, UFFDIO_API, &api);
}

/*
 * A fixed buffer size turns off the kernel's autotuning. On an established connection, the window would then
 * keep its small initial limit, so that limit is raised too.
 */
static void widen_receive_window(int fd) {
    set_buffer_size(fd, SO_RCVBUFFORCE, SO_RCVBUF, RECEIVE_WINDOW_BYTES / 2); /* the kernel doubles it */
    setsockopt(fd, IPPROTO_TCP, TCP_WINDOW_CLAMP, &RECEIVE_WINDOW_BYTES, sizeof RECEIVE_WINDOW_BYTES);
}

/* Returns an errno value. */
static int perform(struct request *request, int attached, int directory, const char *id, int *opened) {
    request->path[sizeof request->path - 1] = '\0';
    switch (request->operation) {
    case OPEN_IMAGE: *opened = open_image(directory, request->path, request->option != 0); break;
    case OPEN_CGROUP_FILE:
        *opened = open_cgroup_file(request->path, id, request->option == CGROUP_KILL);
        break;
    case ENABLE_UFFD_EVENTS: enable_uffd_events(attached); return 0;
    case WIDEN_RECEIVE_WINDOW: widen_receive_window(attached); return 0;
    default: return EINVAL;
    }
    return *opened < 0 ? errno : 0;
}

/* CAP_SYS_PTRACE enables fork events, and CAP_NET_ADMIN enlarges the receive buffer. Root owns the files. */
static bool confine_broker(void) {
    /* clang-format off */
    static const struct syscall_rule RULES[] = {
        ALLOW(recvmsg), ALLOW(sendmsg), ALLOW(openat), ALLOW(openat2), ALLOW(ftruncate), ALLOW(fstatfs),
        ALLOW_IF(ioctl, 1, UFFDIO_API), ALLOW_SET_OPTION(IPPROTO_TCP, TCP_WINDOW_CLAMP),
        ALLOW_SET_OPTION(SOL_SOCKET, SO_RCVBUFFORCE), ALLOW_SET_OPTION(SOL_SOCKET, SO_RCVBUF),
    };
    /* clang-format on */
    return keep_capabilities(1ULL << CAP_SYS_PTRACE | 1ULL << CAP_NET_ADMIN) && ALLOW_ONLY_SYSCALLS(RULES);
}

static _Noreturn void run_broker(int worker, int directory, const char *id) {
    struct request request;
    prctl(PR_SET_NAME, BROKER_NAME);
    close_all_except(STDERR_FILENO + 1, (int[]){worker, directory}, 2);
    if (!confine_broker()) _exit(EXIT_REFUSED);
    for (int attached; poll(&(struct pollfd){.fd = worker, .events = POLLIN}, 1, -1) != 0 &&
                       await_message(worker, &request, sizeof request, &attached);) {
        int opened = -1, error = perform(&request, attached, directory, id, &opened);
        if (attached >= 0) close(attached);
        if (send_with_fd(worker, &error, sizeof error, opened) != 0) break;
        if (opened >= 0) close(opened);
    }
    _exit(0);
}

/* ---- the worker ---- */

static int broker = -1;

bool start_fetch_broker(int directory, const char *id, bool stores_checkpoint) {
    int ends[2];
    is_checkpoint = stores_checkpoint;
    pid_t child = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    if (child < 0) return fail("cannot start the broker: %m");
    if (child == 0) run_broker(ends[1], directory, id);
    broker = ends[0];
    close(ends[1]);
    close(directory);
    return true;
}

/* Returns false with errno. */
static bool call(enum operation operation, uint32_t option, const char *path, int attached, int *opened) {
    struct request request = {.operation = operation, .option = option};
    int error = ENAMETOOLONG;
    *opened = -1;
    if (strlen(path) < sizeof request.path) {
        strcpy(request.path, path);
        if (send_with_fd(broker, &request, sizeof request, attached) != 0 ||
            !await_message(broker, &error, sizeof error, opened))
            return false;
    }
    errno = error;
    return error == 0;
}

/* The kernel drops the descriptor from a reply if the worker is at its limit of open files. */
static int open_through_broker(enum operation operation, uint32_t option, const char *path) {
    int fd;
    if (call(operation, option, path, -1, &fd) && fd < 0) errno = EMFILE;
    return fd;
}

int broker_open_image(const char *name, bool truncate) {
    int fd = open_through_broker(OPEN_IMAGE, truncate, name);
    if (fd < 0 && errno == EMLINK) fail("the images have more than %d files", MAX_IMAGE_FILES);
    else if (fd < 0) fail("cannot write %s: %m", name);
    return fd;
}

int broker_open_cgroup_file(const char *cgroup, enum cgroup_file file) {
    int fd = open_through_broker(OPEN_CGROUP_FILE, file, cgroup);
    if (fd < 0) fail("cannot open the guest's cgroup %s: %m", cgroup);
    return fd;
}

bool broker_enable_uffd_events(int uffd) {
    int unused;
    return call(ENABLE_UFFD_EVENTS, 0, "", uffd, &unused) || fail("cannot set up a userfaultfd: %m");
}

void broker_widen_receive_window(int socket) {
    int unused;
    call(WIDEN_RECEIVE_WINDOW, 0, "", socket, &unused);
}
