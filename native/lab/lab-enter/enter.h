/*
 * Internal interface of krg-lab-enter, which runs a command inside a lab node: one of the virtual nodes that
 * krglab creates from namespaces on a single machine.
 */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

/* join.c: enters a node's namespaces, root directory and cgroups. */

enum { MAX_NAMESPACES = 8, MAX_CGROUPS = 16 };

/*
 * Descriptors for entering a node. All are opened beforehand, because the host's /proc and cgroup mounts are
 * not visible inside the node.
 */
struct node_handles {
    int namespaces[MAX_NAMESPACES];
    int namespace_count;
    int cgroups[MAX_CGROUPS]; /* cgroup.procs files */
    int cgroup_count;
    int root;
};

/*
 * Opens the handles of the node whose init process is `pid`. If `cgroup` is not NULL, that cgroup v2
 * directory is used instead of the init process's cgroup. Exits on failure.
 */
void open_node_handles(struct node_handles *node_handles, long pid, const char *cgroup);

/*
 * Moves this process into the node's namespaces and root directory. The PID namespace applies only to
 * children forked afterwards.
 */
void join_namespaces(const struct node_handles *node_handles);

/* Moves process `pid`, as numbered in the host's PID namespace, into the node's cgroups. */
void join_cgroups(const struct node_handles *node_handles, pid_t pid);
