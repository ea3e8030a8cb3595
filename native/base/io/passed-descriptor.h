/* Sends and receives fixed-size messages with an attached descriptor (SCM_RIGHTS) between krg's processes. */
#pragma once
#include <stddef.h>

/*
 * Sends a message of exactly `size` bytes with the descriptor `fd`, or without a descriptor if `fd` is -1.
 * Waits at most one second. Returns 0, or -1 with errno.
 */
int send_with_fd(int socket, const void *message, size_t size, int fd);
/*
 * Receives a message of exactly `size` bytes, and sets `*fd` to the attached descriptor or -1. Discards any
 * further descriptors. Waits at most one second. Returns 0, or -1 with errno.
 */
int receive_with_fd(int socket, void *message, size_t size, int *fd);
