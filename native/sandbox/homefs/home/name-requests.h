/*
 * FUSE handlers that look up, create, rename and remove names, in the homefs file server on the home node.
 * See replies.h for the calling convention.
 */
#pragma once
#include "sandbox/homefs/home/replies.h"

int do_lookup(struct request *request);
int do_symlink(struct request *request);
int do_mknod(struct request *request);
int do_mkdir(struct request *request);
int do_link(struct request *request);
int do_unlink(struct request *request);
int do_rename(struct request *request);
int do_create(struct request *request);
