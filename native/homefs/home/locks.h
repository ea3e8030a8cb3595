/* Locks of the programs away. Each owner has an open file here, so that the home's kernel tells them apart
 * and from those of its own programs. */
#pragma once
#include "lib/lock-copies.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

void start_lock_retries(void);

/* An owner has closed the file, and so has no locks on it any more. */
void drop_locks(uint64_t node, uint64_t owner);

/* The file is closed here as well: locks of an open file end with it. */
void drop_handle_locks(uint64_t handle);

/* Of a program that did not come, or has gone home, where it has them again. */
void drop_process_locks(uint32_t pid, bool has_returned_home);

/* Writes "NUMBER PID KIND TYPE START END INODE PATH" and a NUL for each lock, as proc_locks(5) has them but
 * for the number, which names whom it belongs to; returns the length. */
size_t describe_locks(char *text, size_t capacity);

/* krg-locks has locks of this process on this file, and can be asked by `fd`. Returns whether the room was
 * waiting for that; then it is taken over. */
bool adopt_process_locks(const struct lock_copy *lock, int fd);

/* A copy of the descriptor by which these locks are held, and what kind they are; -1: there are none. */
int copy_lock(uint32_t number, struct lock_copy *lock);
