/* Keeps the homefs file server from making umount(2) fail on the home node. See mount-shields.h. */
#include "homefs/home/mount-shields.h"

#include "homefs/home/mount-table.h"
#include "homefs/home/proc-path.h"
#include "homefs/mounts.h"
#include "homefs/syscalls.h"
#include "lib/daemon.h"
#include "lib/passed-descriptor.h"
#include "lib/privileges.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <pthread.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_SHIELDS = 4096 };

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
        add_shield(base);
        close(base);
        send_with_fd(server, &request, sizeof request, -1);
    }
}

/* ---- the server ---- */

static int helper = -1;

bool start_shield_helper(void) {
    int ends[2];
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

void shield_mount(int fd) {
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    static uint32_t count;
    if (helper < 0) return;
    pthread_mutex_lock(&lock);
    /* The socket may still hold the reply to a killed worker process. */
    uint64_t request = (uint64_t)getpid() << 32 | ++count, reply = 0;
    if (send_with_fd(helper, &request, sizeof request, fd) == 0)
        while (reply != request && read(helper, &reply, sizeof reply) > 0) continue;
    pthread_mutex_unlock(&lock);
}
