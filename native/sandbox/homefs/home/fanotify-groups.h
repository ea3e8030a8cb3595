/*
 * The fanotify groups of the homefs file server on the home node. A btrfs subvolume, or a file system without
 * an ID such as FUSE, cannot share a group with any other file system, and before Linux 6.8 cannot be
 * watched at all. Only root can create a group that reports PIDs, so the server creates spare groups when it
 * starts.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { MAX_FANOTIFY_GROUPS = 16 };

/* Call as root, before supervise_worker(). Returns false if fanotify is unavailable. */
bool init_fanotify_groups(void);

/* Returns a descriptor that poll(2) reports as readable while any group has events. */
int fanotify_indicator(void);

/* Appends the descriptors of at most MAX_FANOTIFY_GROUPS groups to `into`, and returns the new count. */
size_t list_fanotify_groups(int *into, size_t count);

/* Watches the file `fd` for `events`. Returns false if no group accepts the file. */
bool add_fanotify_mark(int fd, uint64_t events);

void remove_fanotify_mark(int fd, uint64_t events);
void remove_all_fanotify_marks(void);
