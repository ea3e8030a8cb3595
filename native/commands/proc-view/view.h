/*
 * Internal interface of krg-proc-view, which runs ps, top, pstree or pgrep with the cluster-wide /proc
 * mounted over the node's /proc. See docs/design/pids-and-proc.md.
 */
#pragma once
#include "commands/cluster-proc/tree.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

/*
 * mounts.c: replaces /proc in a private mount namespace. The node's real /proc stays available at
 * /proc/.krg/real.
 */

/*
 * The mount point of the node's shared live view, which krg-procfs (native/commands/procfs/main.c) serves
 * over FUSE.
 */
extern const char LIVE_VIEW[];

/*
 * Mounts an empty tmpfs over /proc and returns a descriptor of its root, for writing a snapshot. Stores a
 * detached mount of the real /proc in `real_proc`. On failure, prints an error and exits.
 */
int enter_empty_view(int *real_proc);

/* Mounts the real /proc inside the snapshot. Call after write_snapshot(), whose links must not reach it. */
void attach_real_proc(int real_proc);

/*
 * Mounts the live FUSE view over /proc. If `local` is set, files such as stat and meminfo show this node's
 * metrics instead of cluster totals.
 */
void enter_live_view(int local);

/*
 * Makes /sys/devices/system/cpu list as many CPUs as the mounted /proc, because htop counts the CPUs there.
 * Errors are ignored; htop then shows only this node's CPUs.
 */
void mount_cpu_directories(void);

/*
 * snapshot.c: decodes a view. Both functions warn about unresponsive nodes. On
 * failure, they print an error and exit.
 */

/* The agent's response. */
struct encoded_view {
    const unsigned char *bytes;
    size_t size;
};

/* Writes the view as a tree into `directory`, the root of an otherwise empty file system. */
void write_snapshot(struct encoded_view view, int directory, const struct view_self *self,
                    struct tree_options options);

/* Returns the length of the longest node name. */
size_t inspect_nodes(struct encoded_view view);

/*
 * steering.c: starts the process that runs the Node.js helper `script` for krg-steer.so, and returns the
 * socket to that process. Call before entering the view's namespaces. On failure, prints an error and exits.
 */
int start_steering_launcher(char *script);

/* usage.c: recognizes options and reports usage errors. */

/* Returns whether `option` is among the arguments that precede a `--`. */
bool has_option(char **arguments, const char *option);

/*
 * Exits with a usage error if the program `command[0]` does not know one of the options in `command`.
 * `exit_option` is an option with which the program only prints a text.
 */
void check_options(char **command, const char *exit_option);

/*
 * needs.c: decides from a tool's arguments whether krg's built-in process listing is enough, and otherwise
 * which files the snapshot must contain.
 */

/* The data that a tool needs in addition to each process's stat, status and cmdline. */
struct needs {
    bool threads, memory, machine; /* memory: statm and comm; machine: cpuinfo and vmstat */
    bool everything;               /* all per-process files */
    bool wchan;
};

/*
 * Returns whether krgps should use its built-in listing instead of ps: either the listing supports all given
 * options and columns, or some column exists only in krg. A request for all processes (-e) that names no
 * columns goes to ps.
 */
bool uses_builtin_format(char **arguments);

/* Returns the data that ps will read with these arguments. Unknown options request everything. */
struct needs ps_needs(char **arguments);

/*
 * Returns the data that pgrep will read. Only selection by namespace, environment or cgroup needs additional
 * files.
 */
struct needs pgrep_needs(char **arguments);

/* Returns whether the pstree arguments name a process or user to start from. */
bool names_process(char **arguments);

/*
 * settings.c: gives top and htop a temporary copy of the user's settings. top-settings.c and htop-settings.c
 * add the NODE column to the copy.
 */

/*
 * Returns the text of the first readable file among ~/`dotfile`, $XDG_CONFIG_HOME/`config_file` and
 * `system_file`, or NULL if there is none. top and htop both search in this order.
 */
char *read_settings(const char *dotfile, const char *config_file, const char *system_file);

/* Returns the text of a settings file, or NULL if the file cannot be read. */
char *read_settings_file(const char *path);

/*
 * Creates the temporary settings file, which exists only in this mount namespace, and stores its path in the
 * environment variable `variable`. Call this function after enter_live_view(). On failure, prints an error
 * and exits.
 */
FILE *create_settings(const char *variable);

/* Prepares the settings of top, which will run with `arguments`. `name_length` is that of the longest node
 * name. */
void prepare_top_settings(char **arguments, size_t name_length);

void prepare_htop_settings(void);
