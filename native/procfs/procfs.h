/* What the files of krg-procfs know of each other. */
#pragma once
#include "cluster-proc/rows.h"

#include <linux/fuse.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

/* What the numbers mean by which the kernel calls the files of the cluster's /proc. Pure. */

enum node_kind {
    NODE_DIRECTORY = 1, /* of a process or, with a tid, of a thread; without a pid one that all share */
    NODE_TASKS,
    NODE_DESCRIPTORS,
    NODE_STAT,
    NODE_STATUS,
    NODE_STATM,
    NODE_COMM,
    NODE_CMDLINE,
    NODE_DESCRIPTOR, /* its number in place of the tid */
    NODE_FILE = 16,  /* and those after it: view_files */
};

struct node {
    uint32_t pid; /* 0: no process's; `tid` is its place in procfs-paths */
    uint32_t tid;
    unsigned kind;
};

static inline uint64_t node_number(struct node node) {
    return node.kind | (uint64_t)node.pid << 8 | (uint64_t)node.tid << 36;
}

static inline struct node node_of(uint64_t number) {
    return (struct node){
        .pid = (uint32_t)(number >> 8) & 0xfffffff, .tid = (uint32_t)(number >> 36), .kind = number & 0xff};
}

/* entries.c: what is in the cluster's /proc: names to nodes, nodes to attributes, texts and lists. */

/* The entry of a directory. Returns 0 or an errno. */
int find_entry(struct node directory, const char *name, struct node *found);

/* Returns 0 or an errno. */
int describe_node(struct node node, struct fuse_attr *attributes);

/* The text of a file; *text may point into `buffer`. Returns 0 or an errno. */
int read_node(struct node node, char *buffer, size_t size, const char **text, size_t *length);

/* Where a link leads, for a reader with this user id. Returns 0 or an errno. */
int read_node_link(struct node node, uint32_t uid, char *target, size_t size);

/* One entry of a directory listing: the first behind `cookie`, which it moves on. Returns false at the
 * end. */
bool next_entry(struct node directory, uint64_t *cookie, char *name, size_t size, struct node *found);

/* live-view.c: the newest view this node's agent has given, renewed when somebody looks and it is too old. */

/* Beyond the files of processes: what else a view can hold (agent/api/procfs/node-view.ts). */
enum { KIND_THREADS = PART_COUNT, KIND_MACHINE, KIND_COUNT };

/* The view, not older than this unless the agent is silent, and never NULL. Invalid after the next call. */
const struct view *live_view(long max_age_ms);

/* The view with what somebody wants to read now and, for a while, in those after it. */
const struct view *live_view_with(unsigned kind);

/* The descriptors of a process, a line each, and their owner; NULL with errno. Valid until the next call. */
const char *live_descriptors(const struct view_row *row, uint32_t *uid, uint32_t *gid);

/* How long ago it was made, in milliseconds. */
long live_age_ms(void);

/* When it was made. */
struct timespec live_time(void);

/* paths.c: the files of the cluster's /proc that belong to no process: figures, links, and the directories
 * they are in. */

enum path_kind { PATH_DIRECTORY, PATH_TEXT, PATH_LINK, PATH_FIXED };

/* Numbers are kept for good: the kernel remembers them. Number 0 is the root. */
struct path {
    char name[300]; /* from the root, without a slash before it; of the root empty */
    unsigned parent;
    enum path_kind kind;
    const char *target; /* of a link; of a fixed text the text */
};

enum { MAX_PATHS = 2048 };

/* Knows from now on the root, the links and what the view has. */
void register_paths(const struct view *view);

unsigned path_count(void);
const struct path *path_at(unsigned number);

/* The last part of its name. */
const char *path_base(const struct path *path);

/* The number of an entry of a directory; 0: there is none. */
unsigned find_child_path(unsigned directory, const char *name);
