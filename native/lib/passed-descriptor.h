/* Messages with a descriptor beside them, from one process of krg's to another. */
#pragma once
#include <stddef.h>

/* Sends or receives one message of exactly this size, waiting at most a second; `fd` is -1 where there is
 * none. Returns 0, or -1 with errno. */
int send_with_fd(int socket, const void *message, size_t size, int fd);
int receive_with_fd(int socket, void *message, size_t size, int *fd);
