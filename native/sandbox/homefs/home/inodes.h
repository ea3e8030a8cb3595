/*
 * Inode table of the homefs file server on the home node. In this file, a "node" is a FUSE inode, not a
 * machine. The table maps each node ID known to the remote kernel to a file. The remote kernel can refer only
 * to these files and to names directly below them.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

/*
 * Allocates the table; call before supervise_worker(). Both arguments are O_PATH descriptors: the home's /,
 * and an empty directory that becomes FUSE_ROOT_ID.
 */
void init_nodes(int home_root, int empty);

/* Returns the O_PATH descriptor of the home's /. */
int home_root_descriptor(void);

/*
 * Rebuilds the indexes from the shared table, which a killed worker process may have left. Call at the start
 * of each worker.
 */
void recover_nodes(void);

/* Returns the node's O_PATH descriptor, valid until unpin_node(), or -errno. */
int pin_node(uint64_t id);
void unpin_node(uint64_t id);

/*
 * Registers a file that was found as `name` in `parent`, and increments its lookup count. Takes over the
 * O_PATH descriptor `fd`. Returns the node ID for fuse_entry_out, or 0 if the table is full.
 */
uint32_t add_node(int fd, const struct stat *file, uint32_t parent, const char *name);

/*
 * Registers a file of the type `type` (the S_IFMT bits) that has already left `parent`. Every request for the
 * node fails with ESTALE. Returns the node ID, or 0 if the table is full.
 */
uint32_t add_stale_node(uint32_t type, uint32_t parent);

/* Makes the next add_node() of each file replace the descriptor, whose mount may have been unmounted. */
void supersede_descriptors(void);

/* Increments the lookup count of a pinned node. */
void retain_node(uint32_t id);

/* Whether the node's lookup count is 1. During a lookup, the remote kernel then has nothing of the file. */
bool has_single_lookup(uint32_t id);

/* Subtracts `count` from the node's lookup count, as FUSE_FORGET requests. */
void forget_node(uint64_t id, uint64_t count);

/* Returns the file's node ID, or 0 if the file is not in the table. */
uint32_t find_node(const struct stat *file);

/* Whether the table has any file of this device. Scans the table. */
bool has_node_on_device(uint64_t dev);

/* Whether the remote kernel last found the node somewhere below `directory`. */
bool is_node_below(uint32_t id, uint32_t directory);

/*
 * Lists the nodes that the remote kernel last found as `name` in `parent`, latest first. The name may refer
 * to another file by now. Returns the number of IDs stored in `into`.
 */
size_t find_named_nodes(uint32_t parent, const char *name, uint32_t *into, size_t capacity);

/*
 * Omits a node from find_named_nodes(), after another process has deleted the file. The node keeps its name,
 * because a rollback treats a file without a name as removed by the sandbox.
 */
void unlist_node(uint32_t id);

/*
 * Records a node's new name. An empty name means that the file was unlinked, so its descriptor must stay
 * open.
 */
void rename_node(uint32_t id, uint32_t parent, const char *name);

/* Returns an upper bound of the node IDs in use. */
uint32_t highest_node(void);

/* Returns the node's file type (the S_IFMT bits), or 0 if the ID is not in use. */
uint32_t type_of_node(uint64_t id);
/* Returns the FUSE generation number, which increases whenever the ID is reused. */
uint32_t generation_of_node(uint32_t id);
uint32_t parent_of_node(uint32_t id);

/* Stores a fingerprint of the file's state. Returns true if the fingerprint equals the previous value. */
bool update_node_stamp(uint32_t id, uint64_t stamp);

/* Returns the file's st_dev and st_ino on this machine, or zeros if the ID is not in use. */
void identify_node(uint64_t id, uint64_t *dev, uint64_t *ino);

/* Returns the file's st_dev, or 0 if the ID is not in use. */
uint64_t device_of_node(uint64_t id);

/*
 * Copies the node's name into `name` (NAME_MAX + 1 bytes) and returns the parent's ID. Returns 0 if the node
 * has no name.
 */
uint32_t name_of_node(uint32_t id, char *name);

/* Opens the file for save_node(). See init_undo_log(). */
void init_saved_nodes(void);

/*
 * Writes the name and identity of a pinned node and of its ancestors to the undo log's directory
 * (undo-store.h), and keeps them current until the node is freed. Does nothing if `id` is 0 or the log is in
 * memory.
 */
void save_node(uint32_t id);

/* Returns the name of a removed file's copy in the undo log's directory. Valid until the thread's next call.
 */
const char *name_of_copy(uint32_t id);

/*
 * Fills the table with the saved nodes of a dead server, under their old IDs. Call before recover_nodes().
 * Returns false if the saved nodes are unreadable.
 */
bool load_saved_nodes(void);

/* Whether load_saved_nodes() has replaced the node's removed file by the copy. */
bool is_saved_copy(uint32_t id);

/* Whether load_saved_nodes() has found that the node's file was deleted, and has no copy. */
bool is_gone_with_server(uint32_t id);

/* Appends this module's descriptors to the `count` entries of `into`. Returns the new count. */
size_t list_node_descriptors(int *into, size_t count);
