/*
 * Changes to names in the homefs file server on the home node. Each function makes the plain system call,
 * except directly inside a temporary directory of a restricted server, where the function asks the broker
 * (temp-broker.h). Directories are O_PATH descriptors. Functions that change a name return 0, or -1 with
 * errno.
 */
#pragma once
#include "lib/privileges.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/* Starts the broker, under the conditions of start_temp_broker(). Returns false with errno. */
bool init_temp_directories(const struct user *user, const HomefsListen *config);

/* Returns the socket to the broker, or -1. */
int temp_broker_descriptor(void);

/* Whether `directory` is the stand-in for a temporary directory. */
bool is_temp_directory(int directory);

/*
 * Brings a name in a temporary directory up to date, or every name if `name` is NULL. Returns 0 or -errno;
 * -ENOENT means that the name is free, and -EACCES that the name is not the tree's own.
 */
int refresh_temp_entry(int directory, const char *name);

/* Like mkdirat(2) or mknodat(2), depending on the type in `mode`. */
int create_node_at(int directory, const char *name, mode_t mode, dev_t device);

/* Like openat(2) with O_CREAT in `flags`. Returns the descriptor, or -1 with errno. */
int create_file_at(int directory, const char *name, int flags, mode_t mode);

/* Like unlinkat(2). */
int remove_at(int directory, const char *name, int flags);

/* Like renameat2(2). Fails with EPERM if symlink-guard.h forbids the rename. */
int rename_at(int from, const char *name, int to, const char *new_name, unsigned flags);

/* Gives the FUSE node `id`, which is pinned as `file`, another name, unless symlink-guard.h forbids that. */
int link_at(uint32_t id, int file, int directory, const char *name);
