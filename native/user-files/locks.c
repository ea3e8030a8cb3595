/*
 * The parts of krg-user-files that transfer file locks during a migration. The locks of a migrated process
 * are held on its home node by a homefs file server (native/homefs), one server per remote node. A lock stays
 * held while any copy of its descriptor is open, so locks move between servers as descriptors.
 */
#include "lib/confined-root.h"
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
static void surrender_mapped_files(const LockHandover *request) {
    int source = connect_file_server(request->from);
    confine_command(HANDOVER);
    for (size_t i = 0; i < request->n_served_locks; i++) {
        struct lock_copy lock = {.id = request->served_locks[i]->owner_id};
        int fd = fetch_lock_copy(source, &lock);
        if (fd >= 0) close(fd);
    }
}

static bool is_writable_export(const char *path, const LockHandover *request) {
    for (size_t i = 0; i < request->n_writable_paths; i++) {
        const char *directory = request->writable_paths[i];
        size_t length = strlen(directory);
        if (strncmp(path, directory, length) == 0 && (path[length] == '/' || path[length] == '\0'))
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
static bool may_enter_view(int fd, bool is_delegated, const LockHandover *request) {
    char name[48], path[PATH_MAX] = "", details[4096] = "";
    struct stat file;
    if (fstat(fd, &file) != 0) die(EXIT_REFUSED, "cannot examine a lock: %m");
    if (!S_ISREG(file.st_mode)) return is_delegated && S_ISSOCK(file.st_mode);
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    if (read_proc_link(AT_FDCWD, name, path, sizeof path) < 0) die(EXIT_REFUSED, "cannot examine a lock: %m");
    if (file.st_nlink == 0 || is_writable_export(path, request)) return true;
    snprintf(name, sizeof name, "/proc/self/fdinfo/%d", fd);
    if (read_text(name, details, sizeof details) <= 0 || strstr(details, " WRITE ") != NULL)
        die(EXIT_REFUSED,
            "the exclusive lock on %s cannot go to an untrusted node, because the file is exported as read-only. "
            "Open the file for writing, or keep the file in the working directory",
            path);
    return false;
}

/* Sends a lock to the server `target` if the server may get the lock, and closes `fd`. Skips an `fd` of -1.
 */
static void pass_lock(const LockHandover *request, int target, struct lock_copy *lock, int fd) {
    int unused_fd;
    if (fd < 0) return;
    bool is_wanted = !request->is_restricted || may_enter_view(fd, lock->kind == LOCK_KIND_PROCESS, request);
    if (is_wanted &&
        (send_lock_copy(target, lock, fd) != 0 || receive_lock_copy(target, lock, &unused_fd) != 0))
        die(EXIT_REFUSED, "cannot hand over a lock: %m");
    close(fd);
}

static void validate_handover(const LockHandover *request) {
    require_entries(request->n_served_locks + request->n_local_locks);
    if (request->from == NULL ? request->to == NULL || request->n_served_locks > 0
                              : request->n_local_locks > 0)
        die(EXIT_USAGE, "the locks do not fit the file servers in the request");
    for (size_t i = 0; i < request->n_writable_paths; i++)
        if (request->writable_paths[i][0] != '/')
            die(EXIT_USAGE, "the export \"%s\" is not an absolute path", request->writable_paths[i]);
}

void hand_over_locks(const LockHandover *request) {
    validate_handover(request);
    if (request->to == NULL) {
        surrender_mapped_files(request);
        return;
    }
    int target = connect_file_server(request->to);
    int source = request->from == NULL ? -1 : connect_file_server(request->from);
    confine_command(HANDOVER);
    for (size_t i = 0; i < request->n_local_locks; i++) {
        const LocalLock *local = request->local_locks[i];
        struct lock_copy lock = {.id = (uint32_t)local->descriptor->fd,
                                 .pid = local->pid,
                                 .kind = local->is_flock ? LOCK_KIND_FLOCK : LOCK_KIND_RANGE};
        pass_lock(request, target, &lock, copy_expected_descriptor(local->descriptor));
    }
    for (size_t i = 0; i < request->n_served_locks; i++) {
        const ServedLock *served = request->served_locks[i];
        struct lock_copy lock = {.id = served->owner_id, .pid = served->pid};
        int fd = fetch_lock_copy(source, &lock);
        lock.pid = served->pid; /* the server's reply has overwritten `lock` */
        pass_lock(request, target, &lock, fd);
    }
}
