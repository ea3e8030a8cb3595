/*
 * The parts of krg-user-files that transfer file locks during a migration. The locks of a migrated process
 * are held on its home node by a homefs file server (native/sandbox/homefs), one server per remote node. A
 * lock stays held while any copy of its descriptor is open, so locks move between servers as descriptors.
 */
#include "sandbox/common/lock-copies.h"

#include "base/io/root-socket.h"
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"

#include <errno.h>
#include <fcntl.h>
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
 * take its read locks there. A request with PID 0 has that effect; see copy_lock() in
 * sandbox/homefs/home/locks.h.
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

/* Sends a lock to the server `target`, and closes `fd`. Skips an `fd` of -1. */
static void pass_lock(int target, struct lock_copy *lock, int fd) {
    int unused_fd;
    if (fd < 0) return;
    if (send_lock_copy(target, lock, fd) != 0 || receive_lock_copy(target, lock, &unused_fd) != 0)
        die(EXIT_REFUSED, "cannot hand over a lock: %m");
    close(fd);
}

static void validate_handover(const LockHandover *request) {
    require_entries(request->n_served_locks + request->n_local_locks);
    if (request->from == NULL ? request->to == NULL || request->n_served_locks > 0
                              : request->n_local_locks > 0)
        die(EXIT_USAGE, "the locks do not fit the file servers in the request");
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
        pass_lock(target, &lock, copy_expected_descriptor(local->descriptor));
    }
    for (size_t i = 0; i < request->n_served_locks; i++) {
        const ServedLock *served = request->served_locks[i];
        struct lock_copy lock = {.id = served->owner_id, .pid = served->pid};
        int fd = fetch_lock_copy(source, &lock);
        lock.pid = served->pid; /* the server's reply has overwritten `lock` */
        pass_lock(target, &lock, fd);
    }
}
