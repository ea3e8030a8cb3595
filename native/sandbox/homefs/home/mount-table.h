/* Reads the mount table of the homefs file server's mount namespace on the home node. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* A line of mountinfo; see proc(5). */
struct mount_line {
    unsigned id, parent;
    const char *place; /* the device, the mounted directory and the mount point, in mountinfo's format */
    dev_t device;
    bool has_subvolumes; /* files can have other device numbers than `device` */
};

struct mount_table {
    char *text;
    struct mount_line *lines; /* sorted by ID */
    size_t count;
};

/* Opens the table. poll(2) reports POLLPRI after each change. The working directory must be /proc. */
int open_mount_table(void);

/* Reads the table from the start of `fd`. Exits if there is no memory. */
struct mount_table read_mount_table(int fd);
void free_mount_table(struct mount_table *table);

/* Returns the mount with this ID, or NULL. */
const struct mount_line *find_mount(const struct mount_table *table, unsigned id);

/* Returns the mount point, with mountinfo's escapes. */
const char *mount_point_of(const struct mount_line *line);

/* Whether a mount covers an identical mount, as those of mount-shields.h do. */
bool is_shield(const struct mount_table *table, const struct mount_line *line);
