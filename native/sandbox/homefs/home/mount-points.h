/*
 * Mount points in the homefs file server on the home node. The remote end mirrors each of the home's file
 * systems with a FUSE mount (remote/mounter.h). This module recognizes mount points during lookups.
 * Every `directory` is a FUSE node ID.
 */
#pragma once
#include "sandbox/homefs/home/replies.h"

#include <stdbool.h>
#include <stdint.h>

/*
 * Opens `name` in `fd`, which is `directory`, with O_PATH. Returns the descriptor or -errno. Waits for an
 * automount. For a listing, a mount point instead fails with EXDEV, so that only real use mounts anything.
 */
int open_child(int fd, uint32_t directory, const char *name, bool is_for_listing);

/*
 * Completes the reply to FUSE_LOOKUP, whose body holds an entry. Returns the length of the body, which is a
 * struct mount_entry if the name needs a mount on the remote node. `fd` is the searched directory.
 */
int finish_lookup(struct request *request, int fd);

/* Remembers the mounts that exist when a worker starts. `table_fd` is from open_mount_table(). */
void note_initial_mounts(int table_fd);
