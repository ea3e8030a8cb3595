/*
 * Passes the descriptors that own file locks between krg's processes on the home node during a migration. A
 * lock stays held while any copy of its descriptor is open, so the lock is never released in between.
 */
#include "sandbox/common/lock-copies.h"

#include "base/io/passed-descriptor.h"

int send_lock_copy(int socket, const struct lock_copy *copy, int fd) {
    return send_with_fd(socket, copy, sizeof *copy, fd);
}

int receive_lock_copy(int socket, struct lock_copy *copy, int *fd) {
    return receive_with_fd(socket, copy, sizeof *copy, fd);
}

int request_lock_copy(int homefs_fd, struct lock_copy *copy, int *fd) {
    return send_lock_copy(homefs_fd, copy, -1) == 0 ? receive_lock_copy(homefs_fd, copy, fd) : -1;
}
