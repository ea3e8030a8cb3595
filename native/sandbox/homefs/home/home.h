/*
 * `krg-homefs home`: the file server that serves this node's files to one user's migrated processes on one
 * remote node.
 */
#pragma once
#include <linux/capability.h>
#include <stdint.h>

/* The file-related capabilities that a server for root keeps. A server for any other user keeps none. */
static const uint64_t FILE_CAPABILITIES =
    1ULL << CAP_CHOWN | 1ULL << CAP_DAC_OVERRIDE | 1ULL << CAP_DAC_READ_SEARCH | 1ULL << CAP_FOWNER |
    1ULL << CAP_FSETID | 1ULL << CAP_LINUX_IMMUTABLE | 1ULL << CAP_MKNOD | 1ULL << CAP_SETFCAP;

/* Runs the server until the agent sends FRAME_SHUTDOWN. */
_Noreturn void run_home(void);
