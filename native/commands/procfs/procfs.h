/*
 * Internal interface of krg-procfs, the FUSE server for the live, cluster-wide /proc. The data comes from a
 * "view", the local agent's snapshot of all processes (commands/cluster-proc/rows.h). See
 * docs/design/pids-and-proc.md.
 */
#pragma once
#include "commands/cluster-proc/rows.h"

#include <linux/fuse.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

/*
 * File types. A `struct node` identifies a file or directory, not a machine. A FUSE node ID encodes the kind,
 * PID and TID, so the server needs no inode table.
 */

enum node_kind {
    /*
     * A process directory, a thread directory if `tid` is set, or, if `pid` is 0, a shared path: a path that
     * belongs to no process, such as meminfo.
     */
    NODE_DIRECTORY = 1,
    NODE_TASKS,
    NODE_DESCRIPTORS,
    NODE_STAT,
    NODE_STATUS,
    NODE_STATM,
    NODE_COMM,
    NODE_CMDLINE,
    NODE_LOCATION,   /* /proc/PID/node: the name of the machine that runs the process */
    NODE_DESCRIPTOR, /* /proc/PID/fd/N, with N in `tid` */
    NODE_FILE = 16,  /* NODE_FILE + i is view_files[i] */
};

struct node {
    uint32_t pid; /* 0 for a shared path; `tid` is then the index for path_at() */
    uint32_t tid;
    unsigned kind;
    /*
     * For NODE_FILE and above: the UID of the process at the lookup. The kernel checks permissions only when
     * a file is opened, and caches the contents by node ID. A process of another user with the same PID must
     * therefore have another node ID.
     */
    uint32_t owner;
};

/* The owner takes the place of the TID, which the files from NODE_FILE upward do not have. */
enum { NODE_PID_SHIFT = 5, NODE_TID_SHIFT = 33, MAX_NODE_OWNER = INT32_MAX };
_Static_assert(NODE_FILE + PART_COUNT - PART_FILES <= 1 << NODE_PID_SHIFT, "the kind does not fit");

static inline uint64_t node_number(struct node node) {
    const uint64_t upper = node.kind >= NODE_FILE ? node.owner : node.tid;
    return node.kind | (uint64_t)node.pid << NODE_PID_SHIFT | upper << NODE_TID_SHIFT;
}

static inline struct node node_of(uint64_t number) {
    struct node node = {.pid = (uint32_t)(number >> NODE_PID_SHIFT) % VIEW_PID_LIMIT,
                        .kind = number % (1 << NODE_PID_SHIFT)};
    *(node.kind >= NODE_FILE ? &node.owner : &node.tid) = (uint32_t)(number >> NODE_TID_SHIFT);
    return node;
}

/* confinement.c: takes the server's privileges away, and keeps a way to connect to the agent. */

/* Starts the broker, and confines the calling process. On failure, prints an error and exits. */
void confine_server(int device);

/* Returns a new connection to the agent's view.sock, or -1. Exits if the broker has died. */
int connect_through_broker(void);

/* request-loop.c: receives the FUSE requests, and keeps page faults from waiting for the agent. */

typedef void request_handler(int device, const struct fuse_in_header *request, const void *payload);

/* Passes each request that needs a reply to `handle`. Exits when the file system is unmounted. */
_Noreturn void serve_requests(int fuse_device, request_handler *handle);

/*
 * Calls `run` in another thread, and answers READ requests until `run` returns. `run` must not touch the
 * view. Does not call `run` if no thread can be created.
 */
void run_while_serving_reads(void (*run)(void *context), void *context);

/* Whether the current request must be answered from the cached view, without a call to the agent. */
bool is_serving_read(void);

/* descriptors.c: the contents of /proc/PID/fd. */

struct descriptor_list {
    char *text; /* holds the targets */
    struct descriptor {
        uint32_t number;
        const char *target;
    } *items; /* in ascending order */
    size_t count;
};

/*
 * Replaces the contents of `list`. Each line of `bytes` is a number, a tab and the link target. The kernel
 * lists descriptors in ascending order, so a line that is out of order is skipped like a malformed line.
 * Returns false if memory is exhausted.
 */
bool parse_descriptors(struct descriptor_list *list, const void *bytes, size_t size);

/* Returns the lowest descriptor that is at least `number`, or NULL. */
const struct descriptor *first_descriptor_from(const struct descriptor_list *list, uint64_t number);

/* entries.c: lookup, attributes, file contents and directory listings. */

/* Looks up `name` in `directory`. Returns 0 or an errno. */
int find_entry(struct node directory, const char *name, struct node *found);

/* Fills in the attributes, except for the size and times. Returns 0 or an errno. */
int describe_node(struct node node, struct fuse_attr *attributes);

/* Returns the ID of the machine that runs the process, or UINT32_MAX if the process is unknown. */
uint32_t machine_of(struct node node);

/* Gets a file's contents. `*text` points into `buffer`, the view or a constant. Returns 0 or an errno. */
int read_node(struct node node, char *buffer, size_t size, const char **text, size_t *length);

/* Gets a link's target, checking access for the reader `uid`. Returns 0 or an errno. */
int read_node_link(struct node node, uint32_t uid, char *target, size_t size);

/*
 * Gets the first directory entry after `cookie` (0 for the start) and advances the cookie. Returns false at
 * the end of the directory.
 */
bool next_entry(struct node directory, uint64_t *cookie, char *name, size_t size, struct node *found);

/* Returns 0, or an errno if the entries of the directory are unknown, so that it must not look empty. */
int check_listing(struct node directory);

/* live-view.c: caches the latest view, and refreshes the view on access when it is too old. */

/*
 * Kinds of optional data in a view, in addition to the per-process files of enum view_part: threads, and
 * extra system-wide files (agent/api/procfs/node-view.ts).
 */
enum { KIND_THREADS = PART_COUNT, KIND_MACHINE, KIND_COUNT };

/*
 * Returns a view that is at most `max_age_ms` old, or an older view if the agent does not respond. Never
 * returns NULL. The result is invalid after the next call.
 */
const struct view *live_view(long max_age_ms);

/*
 * Returns a view that includes the optional data `kind`, unless the agent does not respond. Later refreshes
 * keep including that kind for a while.
 */
const struct view *live_view_with(unsigned kind);

/*
 * Returns the process's descriptor list, and stores the owner of the list. Returns
 * NULL on failure, with errno ENOENT if the process has exited and EIO otherwise. The result is valid until
 * the next call.
 */
const struct descriptor_list *live_descriptors(const struct view_row *row, uint32_t *uid, uint32_t *gid);

/* Returns the age of the current view in milliseconds. */
long live_age_ms(void);

/* Returns the wall-clock time at which the current view was fetched. */
struct timespec live_time(void);

/*
 * paths.c: the paths that belong to no process: system-wide files, symbolic links, and their parent
 * directories.
 */

enum path_kind { PATH_DIRECTORY, PATH_TEXT, PATH_LINK, PATH_FIXED };

/*
 * An entry of the path table. An index is never reused, because the kernel caches node IDs. Index 0 is the
 * root.
 */
struct path {
    char name[300]; /* relative to the root, without a leading slash; "" for the root */
    unsigned parent;
    enum path_kind kind;
    const char *target; /* the target of a PATH_LINK, or the contents of a PATH_FIXED */
};

enum { MAX_PATHS = 2048 };

/* Adds the fixed paths and the view's system-wide files to the table, if they are not present yet. */
void register_paths(const struct view *view);

unsigned path_count(void);
/* Returns the path with this index, or NULL. */
const struct path *path_at(unsigned number);

/* Returns the last component of the path. */
const char *path_base(const struct path *path);

/* Returns the index of the entry `name` in `directory`, or 0 if no such entry exists. */
unsigned find_child_path(unsigned directory, const char *name);

#define OTHER_USERS_DATA UINT32_MAX /* must match agent/api/procfs/server.ts */

/*
 * Asks the agent whether a thread that is accessing the file system may read data about processes. A nonzero
 * `machine` asks about the data that only a process's owner may read, on that machine. The agent denies
 * confined threads. OTHER_USERS_DATA asks about the public data of another user's process, which the option
 * hidepid of the real /proc hides.
 */
bool may_reader_access(uint32_t tid, uint32_t uid, uint32_t machine);
