/* The files that the other kernel knows, by the number it has for each. It can name no file but these, and
 * what is found below them. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

enum { MAX_NODES = 1 << 20 };

/* Of / and an empty directory, which becomes number 1 (FUSE_ROOT_ID), both opened with O_PATH. Before the
 * keeper. */
void init_nodes(int home_root, int empty);

/* The home's /, opened with O_PATH. */
int home_root_descriptor(void);

/* In each worker: finds again what a killed one knew. */
void recover_nodes(void);

/* A descriptor of the node, opened with O_PATH, until put_node(); or the number of an error, below 0. */
int pin_node(uint64_t id);
void unpin_node(uint64_t id);

/* Its number in fuse_entry_out, known once more; takes over the O_PATH descriptor `fd`, found there by that
 * name. 0: there is no room for more. */
uint32_t add_node(int fd, const struct stat *file, uint32_t parent, const char *name);

/* The other kernel has forgotten it so many times. */
void forget_node(uint64_t id, uint64_t count);

/* The number of this file, 0 if it is not known. */
uint32_t find_node(const struct stat *file);

/* It has another name now; "": none, so that it must stay open. */
void rename_node(uint32_t id, uint32_t parent, const char *name);

/* The numbers that are in use are all up to this one. */
uint32_t highest_node(void);

/* Type (S_IFMT), generation and parent of a node; 0 for one that is not in use. */
uint32_t type_of_node(uint64_t id);
uint32_t generation_of_node(uint32_t id);
uint32_t parent_of_node(uint32_t id);

/* Remembers what a file is like; whether it was the same the last time. */
bool update_node_stamp(uint32_t id, uint64_t stamp);

/* Its st_dev and st_ino at home. */
void identify_node(uint64_t id, uint64_t *dev, uint64_t *ino);

/* Copies its name (NAME_MAX and a NUL) and returns the directory where it has that; 0: it has none. */
uint32_t name_of_node(uint32_t id, char *name);

/* The way to what is open there: the working directory is /proc, whatever covers that. Good until the next
 * call in this thread. */
const char *proc_path(int fd);

/* Opens anew, with these flags, what is open with O_PATH. Returns -1 with errno. */
int reopen(int fd, int flags);

/* Appends the descriptors that are kept; returns how many there are then. */
size_t list_node_descriptors(int *into, size_t count);
