/*
 * Writes a view (the agent's snapshot of all processes in the cluster) as a directory tree in the layout of
 * /proc. krg-proc-view uses the tree for tools that read /proc only once, such as ps.
 */
#pragma once
#include "commands/cluster-proc/rows.h"

/*
 * The tool that the calling process is about to execute. The caller's own entry is written with this name and
 * command line, so that the tool sees itself correctly.
 */
struct view_self {
    uint32_t pid;
    const char *name;
    char **command;
};

/*
 * A symbolic link in the cluster's /proc. Most links point into the node's real /proc. The snapshot and the
 * live FUSE view both contain all of view_links.
 */
struct view_link {
    const char *path, *target;
};
extern const struct view_link view_links[];

/*
 * Contents of sys/kernel/pid_max: 2^28, which exceeds the PID aliases of node IDs up to 63. An alias is the
 * number ((node << 22) + PID) shown for a process whose PID lies in the range of another node.
 */
extern const char VIEW_PID_MAX[];

struct tree_options {
    bool local;  /* show this node's metrics instead of cluster totals */
    bool memory; /* also write statm and comm */
    bool threads;
};

/* Writes the entries that do not depend on a view into the empty `directory`. Returns 0, or -1 with errno. */
int write_fixed_entries(int directory);

/*
 * Writes the view's processes and system-wide files into `directory`. Threads and optional files are written
 * only if the view contains them. All entries belong to the caller. Returns 0, or -1 with errno.
 */
int write_tree(int directory, const struct view *view, const struct view_self *self,
               struct tree_options options);
