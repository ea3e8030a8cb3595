/* Keeps the homefs file server from making umount(2) fail on the home node. See mount-shields.h. */
#include "sandbox/homefs/home/mount-shields.h"

#include "base/io/passed-descriptor.h"
#include "base/privileges/privileges.h"
#include "base/process/daemon.h"
#include "sandbox/homefs/common/mounts.h"
#include "sandbox/homefs/common/syscalls.h"
#include "sandbox/homefs/home/inodes.h"
#include "sandbox/homefs/home/mount-table.h"
#include "sandbox/homefs/home/proc-path.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/magic.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { MAX_SHIELDS = 4096, SHIELD_ATTEMPTS = 4 };

/* ---- the helper, which assumes that the server is compromised ---- */

static struct shield {
    int fd; /* keeps the ID from being reused */
    unsigned id, base_id;
} shields[MAX_SHIELDS];
static size_t shield_count;

/* Returns 0 unless `fd` is the root of a mount. Never waits for the file system. */
static unsigned mount_id_of(int fd) {
    struct statx file;
    bool is_root = statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &file) == 0 &&
                   (file.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
    return is_root ? (unsigned)file.stx_mnt_id : 0;
}

/* The clone is recursive, so that the masks of hidden paths (mask-mounts.h) stay in place. */
static void add_shield(int base) {
    unsigned base_id = mount_id_of(base);
    if (base_id == 0 || shield_count == MAX_SHIELDS) return;
    for (size_t i = 0; i < shield_count; i++)
        if (shields[i].id == base_id || shields[i].base_id == base_id) return;
    int fd = clone_mount(base, "", true);
    if (fd < 0) return;
    if (attach_mount(dup(fd), dup(base)))
        shields[shield_count++] = (struct shield){fd, mount_id_of(fd), base_id};
    else close(fd);
}

/* The kernel gives a shield another parent when the base is unmounted, or is covered by a new mount. */
static void remove_orphans(int table_fd) {
    struct mount_table table = read_mount_table(table_fd);
    for (size_t i = shield_count; i > 0; i--) {
        struct shield *shield = &shields[i - 1];
        const struct mount_line *line = find_mount(&table, shield->id);
        /* This unmounts the topmost mount. The table then changes, and the next call continues. */
        if (line != NULL && (line->parent != shield->base_id || !is_shield(&table, line))) {
            shield->base_id = 0;
            umount2(proc_path(shield->fd), MNT_DETACH);
        }
        if (line != NULL) continue;
        close(shield->fd);
        *shield = shields[--shield_count];
    }
    free_mount_table(&table);
}

static size_t count_mounts_below(const struct mount_table *table, unsigned id) {
    size_t count = 0;
    for (const struct mount_line *line = table->lines; line < table->lines + table->count; line++) {
        const struct mount_line *at = line;
        for (size_t depth = 0; at != NULL && at->parent != id && depth < table->count; depth++)
            at = find_mount(table, at->parent);
        count += at != NULL && at->parent == id;
    }
    return count;
}

/* Whether the base has more submounts than its shield. The base's count includes the shield's whole tree. */
static bool lacks_submount(int table_fd, const struct shield *shield) {
    struct mount_table table = read_mount_table(table_fd);
    const struct mount_line *line = find_mount(&table, shield->id);
    bool is_lacking =
        line != NULL && line->parent == shield->base_id &&
        count_mounts_below(&table, shield->base_id) > 1 + 2 * count_mounts_below(&table, shield->id);
    free_mount_table(&table);
    return is_lacking;
}

/*
 * The kernel propagates no mount to a clone that is not attached yet, so a shield that has missed a mount is
 * replaced. The attempts are limited, because no clone ever contains an unbindable mount.
 */
static void add_complete_shield(int base, int table_fd) {
    for (int attempt = 1;; attempt++) {
        size_t index = shield_count;
        add_shield(base);
        if (index == shield_count || attempt == SHIELD_ATTEMPTS || !lacks_submount(table_fd, &shields[index]))
            return;
        shields[index].base_id = 0;
        remove_orphans(table_fd);
    }
}

static _Noreturn void run_helper(int server) {
    static const struct user HELPER_USER = {.uid = UNPRIVILEGED_UID, .gid = UNPRIVILEGED_UID};
    close_all_except(STDERR_FILENO + 1, &server, 1);
    struct pollfd polled[] = {{.fd = server, .events = POLLIN},
                              {.fd = open_mount_table(), .events = POLLPRI}};
    if (!switch_credentials(&HELPER_USER, 1ULL << CAP_SYS_ADMIN) || !allow_shield_helper_syscalls()) _exit(1);
    for (;;) {
        uint64_t request;
        int base;
        if (poll(polled, 2, -1) <= 0) continue;
        if (polled[1].revents != 0) {
            remove_orphans(polled[1].fd);
            continue;
        }
        if (receive_with_fd(server, &request, sizeof request, &base) != 0) _exit(0);
        add_complete_shield(base, polled[1].fd);
        close(base);
        send_with_fd(server, &request, sizeof request, -1);
    }
}

/* ---- the server ---- */

static int helper = -1;
/* Lacks the masks of hidden paths, so no descriptor that is opened from here may ever be served. */
static int node_root = -1;

bool start_shield_helper(int root) {
    int ends[2];
    node_root = root;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return false;
    pid_t pid = fork();
    if (pid == 0) run_helper(ends[1]);
    close(ends[1]);
    helper = ends[0];
    return pid > 0;
}

int shield_helper_descriptor(void) {
    return helper;
}

size_t list_shield_descriptors(int *into, size_t count) {
    into[count++] = helper;
    into[count++] = node_root;
    return count;
}

static bool read_path(int fd, char path[PATH_MAX]) {
    ssize_t length = readlink(proc_path(fd), path, PATH_MAX - 1);
    path[length > 0 ? length : 0] = '\0';
    return path[0] == '/';
}

/* udisks mounts in these directories. The user unplugs the disk as soon as the unmount has succeeded. */
static bool is_writable_medium(int fd) {
    char path[PATH_MAX];
    struct statfs system;
    return read_path(fd, path) && (strstr(path, "/run/media/") == path || strstr(path, "/media/") == path) &&
           fstatfs(fd, &system) == 0 && system.f_type != TMPFS_MAGIC && (system.f_flags & ST_RDONLY) == 0;
}

void shield_mount(int fd) {
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    static uint32_t count;
    if (helper < 0 || is_writable_medium(fd)) return;
    pthread_mutex_lock(&lock);
    /* The socket may still hold the reply to a killed worker process. */
    uint64_t request = (uint64_t)getpid() << 32 | ++count, reply = 0;
    if (send_with_fd(helper, &request, sizeof request, fd) == 0)
        while (reply != request && read(helper, &reply, sizeof reply) > 0) continue;
    pthread_mutex_unlock(&lock);
}

static struct statx identify_mount(int fd) {
    struct statx file = {0};
    statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &file);
    return file;
}

/* Opens the file's directory, because the file itself may have no name. */
int keep_mount_busy(int fd) {
    char path[PATH_MAX];
    if (node_root < 0 || (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY) return -1;
    const struct statx file = identify_mount(fd);
    if (file.stx_mnt_id == identify_mount(home_root_descriptor()).stx_mnt_id || !read_path(fd, path))
        return -1;
    strrchr(path, '/')[1] = '\0';
    /* The path of a file on a detached mount leads to an unrelated mount. */
    int served = open_mount_point(home_root_descriptor(), path + 1);
    if (served < 0) return -1;
    bool is_attached = identify_mount(served).stx_mnt_id == file.stx_mnt_id;
    close(served);
    return is_attached ? open_mount_point(node_root, path + 1) : -1;
}
