/*
 * FUSE handlers for file metadata, in the homefs file server on the home node. See replies.h for the calling
 * convention.
 */
#pragma once
#include "sandbox/homefs/home/replies.h"

int do_getattr(struct request *request);
int do_setattr(struct request *request);
int do_readlink(struct request *request);
int do_access(struct request *request);
int do_statfs(struct request *request);
int do_setxattr(struct request *request);
int do_getxattr(struct request *request);
int do_removexattr(struct request *request);
