/*
 * Table of fanotify watches, in the homefs file server on the home node. Tracks the inodes whose changes are
 * reported, and the inodes that changed recently. cache-invalidation.c reads the events. Every `id` is a FUSE
 * node ID (see inodes.h).
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

struct file_handle;

/*
 * Allocates the table and creates the fanotify groups. Call as root, before supervise_worker(). Returns false
 * with errno if this kernel cannot watch directories.
 */
bool init_watches(void);

/*
 * Adds a watch that a killed worker process left, if any, to the index of find_watch(). Call once per node ID
 * at the start of each worker.
 */
void recover_watch(uint32_t id);

/*
 * Returns the lowest ID above `after` of a watched inode that has this file handle, or 0. Inodes of different
 * file systems can have the same handle, as the root directories of ext4 do.
 */
uint32_t find_watch(const struct file_handle *handle, uint32_t after);

/* Records a change for has_changed(). An `id` of 0 means that any inode may have changed. */
void record_change(uint32_t id);

/* Watches a directory's entries, or a single file under any of its names. `fd` is an O_PATH descriptor. */
void watch_node(uint32_t id, int fd);

/* Stops watching an inode that is about to be freed. The caller holds the inode table's lock. */
void unwatch_node(uint32_t id, int fd);

/* Whether the changes of this machine's processes to this file, or within this directory, are reported. */
bool has_watch(uint32_t id);

/* Whether a directory has no watch, although the user's programs at home may change the directory. */
bool may_miss_user_changes(uint32_t id);

/*
 * Whether all changes are reported, so that long cache timeouts are safe. That excludes network and FUSE file
 * systems, on which the changes of other clients cause no event.
 */
bool is_watched(uint32_t id);

/* Returns a counter that increases with every change, before the change's invalidation is sent. */
uint64_t current_change_count(void);

/*
 * Whether this file, or an entry of this directory, may have changed since current_change_count() returned
 * `since`.
 */
bool has_changed(uint64_t since, uint32_t id);
