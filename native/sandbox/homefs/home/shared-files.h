/*
 * Shared files, in the homefs file server on the home node. A guest's handle can be bound to an open file
 * description that processes at home also use. The guest's read(2) and write(2) then go through that
 * description, so the home's kernel orders all users of the offset. See docs/design/shared-files.md.
 */
#pragma once
#include "sandbox/homefs/home/replies.h"

#include <stdbool.h>
#include <stdint.h>

/*
 * Keeps the description `fd` of an arriving tree's channel until a handle is bound to it. Closes `fd` and
 * returns false if too many descriptions wait.
 */
bool offer_shared_file(uint32_t tree_pid, uint32_t channel, int fd);

/* Closes the tree's descriptions that no handle has taken. */
void withdraw_shared_files(uint32_t tree_pid);

/* Handle FUSE_READ, FUSE_WRITE and FUSE_GETLK, and pass on the requests that concern no shared offset. */
int do_read_or_shared(struct request *request);
int do_write_or_shared(struct request *request);
int do_getlk_or_probe(struct request *request);
