/*
 * The parts of krg-user-files that transfer file locks during a migration. The locks of a migrated process
 * are held on its home node by a homefs file server (native/homefs), one server per remote node. A lock stays
 * held while any copy of its descriptor is open, so locks move between servers as descriptors.
 */
#include "lib/lock-copies.h"

#include "lib/errors.h"
#include "lib/root-socket.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

void query_lock_numbers(const DescriptorRefs *query) {
    for (size_t i = 0; i < query->n_descriptors; i++) {
        struct flock range = {
            .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = LOCK_ID_PROBE_OFFSET, .l_len = 1};
        int fd = copy_descriptor(query->descriptors[i]->outer_pid, query->descriptors[i]->fd);
        bool is_locked = fd >= 0 && fcntl(fd, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
        print_result(CONTROL(lock_number, .has_number = is_locked, .number = range.l_start));
        if (fd >= 0) close(fd);
    }
}

static int connect_file_server(const char *address) {
    int server = connect_to_root(address);
    if (server < 0) die(EXIT_REFUSED, "cannot connect to the file server: %m");
    return server;
}

static int fetch_lock_copy(int server, struct lock_copy *lock) {
    int fd;
    if (request_lock_copy(server, lock, &fd) != 0) die(EXIT_REFUSED, "cannot get a lock: %m");
    return fd;
}

/*
 * Downgrades the file server's exclusive SQLite locks to read locks, so that a process that migrates home can
 * take the same read lock. The server upgrades the locks again if the process does not arrive.
 */
static void downgrade_database_locks(const char *from, char *const *locks) {
    struct flock range = {.l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = SQLITE_DMS_OFFSET, .l_len = 1};
    int source = connect_file_server(from);
    confine_command(HANDOVER);
    for (; *locks != NULL; locks++) {
        struct lock_copy lock = {0};
        if (sscanf(*locks, "%u:%u", &lock.pid, &lock.id) != 2) die(EXIT_USAGE, "invalid lock %s", *locks);
        int fd = fetch_lock_copy(source, &lock);
        if (fd >= 0 && fcntl(fd, F_OFD_SETLK, &range) != 0)
            die(EXIT_REFUSED, "cannot send a lock to the file server: %m");
        if (fd >= 0) close(fd);
    }
}

void hand_over_locks(const char *to, const char *from, char *const *locks) {
    if (*to == '\0') {
        downgrade_database_locks(from, locks);
        return;
    }
    int target = connect_file_server(to), source = *from == '\0' ? -1 : connect_file_server(from), unused_fd;
    confine_command(HANDOVER);
    for (; *locks != NULL; locks++) {
        struct lock_copy lock = {0};
        long holder = 0, number = 0;
        int fields = sscanf(*locks, "%u:%ld:%ld:%u", &lock.pid, &number, &holder, &lock.kind);
        if (fields != (source < 0 ? 4 : 2)) die(EXIT_USAGE, "invalid lock %s", *locks);
        uint32_t pid = lock.pid;
        lock.id = (uint32_t)number;
        int fd =
            source < 0 ? copy_descriptor_of_original(holder, number, *locks) : fetch_lock_copy(source, &lock);
        lock.pid = pid;
        if (fd < 0) continue;
        if (send_lock_copy(target, &lock, fd) != 0 || receive_lock_copy(target, &lock, &unused_fd) != 0)
            die(EXIT_REFUSED, "cannot hand over a lock: %m");
        close(fd);
    }
}
