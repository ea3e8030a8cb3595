/* The cluster's processes as the agent sends them (agent/api/procfs/row-format.ts, sections.ts), found by
 * PID. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { MAX_NODES = 64, MAX_TEXTS = 1024 };

enum view_part {
    PART_HEAD = 1,
    PART_MIDDLE,
    PART_TAIL,
    PART_STATUS,
    PART_CMDLINE,
    PART_FILES, /* the first of those that view_files names */
    PART_LINKS = PART_FILES + 13,
    PART_COUNT = PART_LINKS + 3,
};

/* Files and links in the order of their parts, with what they may be opened for. */
struct view_file {
    const char *name;
    unsigned mode;
};
extern const struct view_file view_files[PART_COUNT - PART_FILES];

struct slice {
    const char *text; /* NULL: not sent */
    uint32_t length;
};

struct view_node {
    unsigned id;
    bool unresponsive;        /* did not answer: its rows are what it said last */
    double start_time_offset; /* ticks to add to its start times */
    uint32_t cpu_base;        /* number of its first CPU */
    char name[256];
};

/* A process (pid == tgid) or another thread of one. */
struct view_row {
    uint32_t pid, tgid, uid, gid, processor;
    double start;
    const struct view_node *node;
    struct slice parts[PART_COUNT];
};

struct view_text {
    struct slice path, text;
};

struct view {
    char *bytes;
    struct view_node nodes[MAX_NODES];
    struct view_row *rows; /* processes by PID, each before its other threads */
    struct view_text texts[MAX_TEXTS];
    size_t node_count, row_count, text_count;
};

/* Takes over `bytes`. Returns false when they are not a view; the view is empty then. */
bool view_parse(struct view *view, char *bytes, size_t size);

void view_free(struct view *view);

/* The process with this PID, or, with a tid other than that, its thread; NULL: none. */
const struct view_row *view_find(const struct view *view, uint32_t pid, uint32_t tid);

/* Index of the first row of the process, or of the next one if there is none. */
size_t view_lower_bound(const struct view *view, uint32_t pid);

/* A text about the machines by its path; NULL: none. */
const struct slice *view_text_at(const struct view *view, const char *path);

/* The texts of a process's files put together from its row. */

/* Each writes at most `size` bytes to `text` and returns how many it wrote. */
size_t view_stat(const struct view_row *row, char *text, size_t size);
size_t view_statm(const struct view_row *row, char *text, size_t size);
size_t view_comm(const struct view_row *row, char *text, size_t size);

/* `state`: in place of the kernel's letter; 0: that, unless the node is silent. */
size_t view_status(const struct view_row *row, char state, char *text, size_t size);

/* Arguments, with a mark before those of a process whose node is silent. */
size_t view_cmdline(const struct view_row *row, char *text, size_t size);

/* The name between the parentheses of a stat line. */
struct slice view_name(const struct view_row *row);
