/*
 * The parts of krg-user-files that transfer file locks during a migration. The locks of a migrated process
 * are held on its home node by a homefs file server (native/homefs), one server per remote node. A lock stays
 * held while any copy of its descriptor is open, so locks move between servers as descriptors.
 */
#include "lib/lock-copies.h"

#include "lib/errors.h"
#include "lib/root-socket.h"
#include "lib/text-files.h"
#include "user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

void query_lock_numbers(const ExpectedDescriptors *query) {
    for (size_t i = 0; i < query->n_descriptors; i++) {
        struct flock range = {
            .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = LOCK_ID_PROBE_OFFSET, .l_len = 1};
        int fd = copy_expected_descriptor(query->descriptors[i]);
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
 * Makes the file server give up the mapped files of a process that migrates home, so that the process can
 * take its read locks there. A request with PID 0 has that effect; see copy_lock() in homefs/home/locks.h.
 */
static void surrender_mapped_files(const char *from, char *const *locks) {
    int source = connect_file_server(from);
    confine_command(HANDOVER);
    for (; *locks != NULL; locks++) {
        struct lock_copy lock = {0};
        if (sscanf(*locks, "%*u:%u", &lock.id) != 1) die(EXIT_USAGE, "invalid lock %s", *locks);
        int fd = fetch_lock_copy(source, &lock);
        if (fd >= 0) close(fd);
    }
}

static bool is_in_any(const char *path, char *const *directories) {
    for (; **directories == '/'; directories++) {
        size_t length = strlen(*directories);
        if (strncmp(path, *directories, length) == 0 && (path[length] == '/' || path[length] == '\0'))
            return true;
    }
    return false;
}

/*
 * Whether a restricted file server may get a descriptor that was opened outside the server's view. The server
 * could follow ".." from a directory, and reopen or change a file that is exported as read-only. A guest does
 * without such a descriptor: the guest takes its own shared lock, and homefs never holds locks on
 * directories. Exits for an exclusive lock, which would have to be released in between.
 */
static bool may_enter_view(int fd, bool is_delegated, char *const *writable) {
    char name[48], path[PATH_MAX] = "", details[4096] = "";
    struct stat file;
    if (fstat(fd, &file) != 0) die(EXIT_REFUSED, "cannot examine a lock: %m");
    if (!S_ISREG(file.st_mode)) return is_delegated && S_ISSOCK(file.st_mode);
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    if (readlink(name, path, sizeof path - 1) < 0) die(EXIT_REFUSED, "cannot examine a lock: %m");
    if (file.st_nlink == 0 || is_in_any(path, writable)) return true;
    snprintf(name, sizeof name, "/proc/self/fdinfo/%d", fd);
    if (read_text(name, details, sizeof details) <= 0 || strstr(details, " WRITE ") != NULL)
        die(EXIT_REFUSED,
            "the exclusive lock on %s cannot go to an untrusted node, because the file is exported as read-only. "
            "Open the file for writing, or keep the file in the working directory",
            path);
    return false;
}

void hand_over_locks(const char *to, const char *from, char *const *locks) {
    if (*to == '\0') {
        surrender_mapped_files(from, locks);
        return;
    }
    char *const *writable = strcmp(*locks, "--writable") == 0 ? ++locks : NULL;
    while (*locks != NULL && **locks == '/') locks++;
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
            source < 0 ? copy_verified_descriptor(holder, number, *locks) : fetch_lock_copy(source, &lock);
        lock.pid = pid;
        if (fd < 0) continue;
        bool is_wanted =
            writable == NULL || may_enter_view(fd, source >= 0 && lock.kind == LOCK_KIND_PROCESS, writable);
        if (is_wanted &&
            (send_lock_copy(target, &lock, fd) != 0 || receive_lock_copy(target, &lock, &unused_fd) != 0))
            die(EXIT_REFUSED, "cannot hand over a lock: %m");
        close(fd);
    }
}
