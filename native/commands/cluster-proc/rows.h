/*
 * Parses a "view": the local agent's snapshot of all processes in the cluster, with one row per process or
 * thread. Also looks up rows by PID and formats the /proc/PID files from a row. Used by krg-proc-view and
 * krg-procfs. The wire format is defined in proto/native/control.proto and agent/api/procfs/row-format.ts.
 */
#pragma once
#include "control.pb-c.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* MAX_NODES matches MAX_NODE in proto/pid.ts. MAX_TEXTS allows eight machine-wide files per node. */
enum { MAX_NODES = 255, MAX_TEXTS = 2048 };

/*
 * Every row has a PID below VIEW_PID_LIMIT, and each of the three pieces of its stat line has at most
 * MAX_STAT_PART_BYTES. The kernel's longest piece has 21 numbers and a name of 64 bytes.
 */
enum { VIEW_PID_LIMIT = 1 << 28, MAX_STAT_PART_BYTES = 1024 };

/*
 * The text parts of a row. HEAD, MIDDLE and TAIL are the pieces of the stat line around the start time (field
 * 22) and the processor (field 39), which are sent as numbers.
 */
enum view_part {
    PART_HEAD = 1,
    PART_MIDDLE,
    PART_TAIL,
    PART_STATUS,
    PART_CMDLINE,
    PART_FILES, /* the first of the parts listed in view_files */
    PART_LINKS = PART_FILES + 13,
    PART_COUNT = PART_LINKS + 3,
};

/*
 * Name and permission bits of an optional file or link in /proc/PID. view_files[i] describes part PART_FILES
 * + i.
 */
struct view_file {
    const char *name;
    unsigned mode;
};
extern const struct view_file view_files[PART_COUNT - PART_FILES];

struct slice {
    const char *text; /* not NUL-terminated; NULL for an optional file that the agent did not send */
    uint32_t length;
};

struct view_node {
    unsigned id;
    bool unresponsive;        /* the node did not reply; its rows are from its last reply */
    double start_time_offset; /* clock ticks to add to the node's start times */
    uint32_t cpu_base;        /* cluster-wide number of the node's first CPU */
    char name[256];
};

/* A process (pid == tgid) or one of its other threads. */
struct view_row {
    uint32_t pid, tgid, uid, gid, processor;
    double start;
    const struct view_node *node;
    struct slice parts[PART_COUNT];
};

/* A system-wide file. The path is one of a fixed set, and never leads outside /proc. */
struct view_text {
    struct slice path, text;
};

struct view {
    ProcView *message; /* holds the bytes of all slices */
    struct view_node nodes[MAX_NODES];
    struct view_row *rows; /* sorted by process, main thread first */
    struct view_text texts[MAX_TEXTS];
    size_t node_count, row_count, text_count;
};

/*
 * Parses an encoded ProcView into `view`. Returns false and leaves the
 * view empty if the response is malformed.
 */
bool view_parse(struct view *view, const unsigned char *bytes, size_t size);

void view_free(struct view *view);

/* Returns the row of thread `tid` in process `pid`, or NULL. Pass tid == pid for the process itself. */
const struct view_row *view_find(const struct view *view, uint32_t pid, uint32_t tid);

/*
 * Returns the index of the first row of process `pid`. If no such process exists, returns the index of the
 * next higher process, or row_count.
 */
size_t view_lower_bound(const struct view *view, uint32_t pid);

/*
 * Returns the contents of a system-wide file such as "meminfo", by its path relative to /proc, or NULL if the
 * view lacks the file.
 */
const struct slice *view_text_at(const struct view *view, const char *path);

/*
 * The following five functions format a process's /proc files from its row. Each function writes at most
 * `size` bytes to `text` and returns the number of bytes written.
 */

/* Formats /proc/PID/stat. The state is '?' if the process's node is unresponsive. */
size_t view_stat(const struct view_row *row, char *text, size_t size);
size_t view_statm(const struct view_row *row, char *text, size_t size);
size_t view_comm(const struct view_row *row, char *text, size_t size);

/*
 * Formats /proc/PID/status. A nonzero `state` replaces the kernel's state letter. With 0, the letter is kept,
 * or becomes '?' if the node is unresponsive.
 */
size_t view_status(const struct view_row *row, char state, char *text, size_t size);

/* Formats /proc/PID/cmdline. If the node is unresponsive, "[NODE?]" is inserted before the arguments. */
size_t view_cmdline(const struct view_row *row, char *text, size_t size);

/* Returns the command name, which is between the parentheses of the stat line. */
struct slice view_name(const struct view_row *row);

/* Formats /proc/uptime from the view's file `uptime`, advanced by `elapsed_s`. Returns the length. */
size_t view_uptime(const struct slice *uptime, double elapsed_s, char *text, size_t size);

/* Copies as much of the slice as fits, with a terminating NUL. Returns the length of the copy. */
size_t copy_slice(struct slice slice, char *text, size_t size);
