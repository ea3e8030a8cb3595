/*
 * Endpoint for the transfer of file locks during a migration, in the homefs file server on the home node.
 * Exchanges lock descriptors over a Unix socket, and handles the agent's migration frames. incoming-locks.c
 * stores the descriptors that arrive. The descriptions of shared files (shared-files.h) arrive in the same
 * way.
 */
#include "sandbox/homefs/home/lock-listener.h"

#include "base/io/root-socket.h"
#include "base/system/errors.h"
#include "sandbox/common/agent-link.h"
#include "sandbox/homefs/home/incoming-locks.h"
#include "sandbox/homefs/home/locks.h"
#include "sandbox/homefs/home/shared-files.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

static int listener = -1;

bool open_lock_listener(const char *address) {
    listener = listen_for_descriptors(address);
    return listener >= 0;
}

int lock_listener_descriptor(void) {
    return listener;
}

static bool accept_lock_copy(const struct lock_copy *lock, int fd) {
    if (lock->kind == LOCK_KIND_SHARED_FILE) return offer_shared_file(lock->pid, lock->id, fd);
    bool is_process_lock = lock->kind == LOCK_KIND_PROCESS;
    if (is_process_lock && adopt_process_locks(lock, fd)) return true;
    if (is_process_lock && !is_being_restored(lock->pid)) {
        close(fd); /* the process has released the lock in the meantime */
        return true;
    }
    return store_lock_copy(lock, fd);
}

void handle_migration_frame(const struct frame *frame) {
    if (frame->type == FRAME_MIGRATION_BEGIN) {
        MigrationBegin *begin = UNPACK_OR_EXIT(migration_begin, frame);
        for (size_t i = 0; i < begin->n_pids; i++) add_incoming_process(begin->pids[i]);
        for (size_t i = 0; i < begin->n_mapped_inodes && begin->n_pids > 0; i++)
            add_incoming_mapping(begin->pids[0], begin->mapped_inodes[i]);
        return free_control(begin);
    }
    MigrationEnd *end = UNPACK_OR_EXIT(migration_end, frame);
    for (size_t i = 0; i < end->n_pids; i++) {
        remove_incoming_process(end->pids[i]);
        withdraw_shared_files(end->pids[i]);
        if (end->arrival != ARRIVAL__ARRIVED)
            drop_process_locks(end->pids[i], end->arrival == ARRIVAL__RETURNED_HOME);
    }
    if (end->arrival == ARRIVAL__ARRIVED) wake_lock_retries();
    free_control(end);
}

/*
 * Serves one client until the client disconnects. A message with a descriptor delivers a lock, and a message
 * without a descriptor requests a copy. A client that is not root may only deliver process-associated
 * locks. That client is krg-locks, the helper that holds the locks that a process took before it left home.
 */
static void exchange_lock_copies(int peer, bool is_root) {
    struct lock_copy lock;
    int fd;
    while (receive_lock_copy(peer, &lock, &fd) == 0) {
        bool has_fd = fd >= 0;
        if (!is_root && (!has_fd || lock.kind != LOCK_KIND_PROCESS)) {
            if (has_fd) close(fd);
            return;
        }
        if (has_fd && !accept_lock_copy(&lock, fd)) return;
        if (!has_fd) fd = copy_lock(lock.id, &lock);
        int sent = send_lock_copy(peer, &lock, has_fd ? -1 : fd);
        if (!has_fd && fd >= 0) close(fd);
        if (sent != 0) return;
    }
}

static void *serve_lock_clients(void *unused) {
    for (;;) {
        poll(&(struct pollfd){.fd = listener, .events = POLLIN}, 1, -1);
        struct ucred credentials;
        socklen_t size = sizeof credentials;
        int peer = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (peer < 0) continue;
        bool has_credentials = getsockopt(peer, SOL_SOCKET, SO_PEERCRED, &credentials, &size) == 0;
        if (has_credentials && (is_root_peer(&credentials) || credentials.uid == getuid()))
            exchange_lock_copies(peer, is_root_peer(&credentials));
        close(peer);
    }
    return unused;
}

void start_lock_listener(void) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, serve_lock_clients, NULL) != 0)
        die(EXIT_REFUSED, "cannot create a thread");
}
