/* What the files of krg-proc-view know of each other. */
#pragma once

#include <stdbool.h>

/* mounts.c: /proc of this process alone becomes the cluster's; the node's own stays at /proc/.krg/real. */

/* Where the agent's view that lives is mounted (native/procfs/main.c). */
extern const char LIVE_VIEW[];

/* Puts an empty file system in place of /proc; returns a descriptor of its directory. Ends the process
 * with a sentence if that fails. */
int enter_empty_view(void);

/* Puts the view that lives in place of /proc. `local`: figures of this node instead of sums. */
void enter_live_view(int local);

/* Has /sys name as many processors as the /proc that was put in place: htop counts them there. Without
 * them it shows those of the node, so nothing is said. */
void mount_cpu_directories(void);

/* needs.c: what a tool's arguments need: krg's own form, a picture of one moment and how much in it, or a
 * view that lives. */

/* Beyond stat, status and cmdline of every process. */
struct needs {
    bool threads, memory, machine; /* memory: statm and comm */
    bool everything;               /* all files that a process has */
    bool wchan;
};

/* krgps: only options and columns that krg's own form has, or a column that only krg knows. */
bool uses_builtin_format(char **arguments);

/* ps: what it will read. In doubt everything. */
struct needs ps_needs(char **arguments);

/* pgrep: whether it chooses by what only few ask for. */
struct needs pgrep_needs(char **arguments);

/* pstree: whether a process or a user is named to begin with. */
bool names_process(char **arguments);
