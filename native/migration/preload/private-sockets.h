/* Part of krg-ctty.so: keeps other processes from sending descriptors into a restore. */
#pragma once
#include <sys/socket.h>

/* sendmsg(2) for a message of one pointer to another restoring process. Returns the length or -errno. */
long send_with_secret(int fd, const struct msghdr *message, int flags);

/* Call after `fd` has connected to `address`. Returns 0 or -errno. */
long finish_private_connect(int fd, const struct sockaddr *address, socklen_t size);

/*
 * Drops CRIU's copies of the descriptors that the restored processes have inherited. Call before the first
 * thread runs. Otherwise a file that the program closes keeps its lock or its port until CRIU has exited.
 */
void empty_descriptor_store(void);
