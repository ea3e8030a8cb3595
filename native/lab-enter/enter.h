/* What the files of krg-lab-enter know of each other. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

/* join.c: the ways into a node: its namespaces, its root, its cgroups. */

enum { MAX_NAMESPACES = 8, MAX_CGROUPS = 16 };

/* Everything opened from outside, because inside the outside's /proc and cgroup mounts are out of sight. */
struct node_handles {
    int namespaces[MAX_NAMESPACES];
    int namespace_count;
    int cgroups[MAX_CGROUPS]; /* cgroup.procs files */
    int cgroup_count;
    int root;
};

/* Opens the entrance of the node whose init is `pid`; `cgroup` (or NULL) names another cgroup v2 directory
 * than the init's. */
void open_node_handles(struct node_handles *node_handles, long pid, const char *cgroup);

/* Moves this process into the namespaces; its children will be in the PID namespace too. */
void join_namespaces(const struct node_handles *node_handles);

/* Moves `pid` (a PID of the outside) into the cgroups. */
void join_cgroups(const struct node_handles *node_handles, pid_t pid);
