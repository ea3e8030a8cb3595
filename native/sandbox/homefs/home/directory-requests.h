/*
 * FUSE handler for directory listings, in the homefs file server on the home node. See replies.h for the
 * calling convention.
 */
#pragma once
#include "sandbox/homefs/home/replies.h"

int do_readdir(struct request *request);
