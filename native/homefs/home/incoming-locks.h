/* Programs that are on their way into the room, and the locks that they bring: copies of the descriptors by
 * which they hold them where they come from. */
#pragma once
#include "lib/frames.h"
#include "lib/lock-copies.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/* As root, before the keeper: where copies are handed over, to root alone. False with errno. */
bool open_lock_listener(const char *address);

/* Hands over and takes copies, in a thread of its own. */
void start_lock_listener(void);

int lock_listener_descriptor(void);

/* COMING and CAME. */
void handle_migration_frame(const struct frame *frame);

/* Whether this program does not run yet: while it is restored it closes files that it has locked. */
bool is_being_restored(uint32_t pid);

/* The descriptor by which it holds such a lock on this file already; -1: there is none. */
int claim_lock_copy(uint32_t pid, enum lock_kind kind, const struct stat *file);
