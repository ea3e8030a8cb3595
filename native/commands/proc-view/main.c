/*
 * krg-proc-view, installed as krgps, krgtop, krgpstree and krgpgrep: runs the distribution's ps, top, pstree
 * or pgrep with the cluster-wide /proc mounted over the node's /proc. The data is a "view" from the local
 * agent (krgd). top gets a live FUSE mount, and the other tools get a tmpfs snapshot. Where possible, krgps
 * uses the agent's built-in listing instead of ps. See docs/design/pids-and-proc.md.
 *
 * Written in C, because starting Node.js takes as long as two complete runs of ps with 300 processes
 * (bench/measures/proc.ts).
 */
#include "base/files/text-files.h"
#include "base/process/exec-command.h"
#include "base/system/errors.h"
#include "commands/cluster-proc/agent.h"
#include "commands/cluster-proc/tree.h"
#include "commands/common/agent-absence.h"
#include "commands/common/agent-command.h"
#include "commands/proc-view/view.h"

#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const int SEE_LOCAL_PROC_STAT = 9; /* bit number in proto/capabilities.ts */

/* A krg command and the standard tool that the command wraps. */
struct tool {
    const char *name, *program;
    const char *exit_option; /* makes every version of the program print a text and exit */
};
static const struct tool TOOLS[] = {{"krgps", "ps", "--help"},
                                    {"krgtop", "top", "-h"},
                                    {"krgpstree", "pstree", "-V"},
                                    {"krgpgrep", "pgrep", "-h"},
                                    {NULL, NULL, NULL}};

static const struct tool *find_tool(const char *name) {
    for (const struct tool *tool = TOOLS; tool->name != NULL; tool++)
        if (strcmp(tool->name, name) == 0) return tool;
    die(EXIT_USAGE, "this program must be invoked as krgps, krgtop, krgpstree or krgpgrep, not as %s", name);
}

/*
 * Returns whether this process has krg's SEE_LOCAL_PROC_STAT capability. Capabilities are encoded in the name
 * of the process's cgroup (proto/capability-cgroup.ts).
 */
static bool sees_local_metrics(void) {
    char text[4096];
    unsigned effective, permitted, inherited, owner = 0;
    if (read_text("/proc/self/cgroup", text, sizeof text) <= 0) return false;
    const char *found = strrchr(text, '/'); /* the cgroup v2 line is the last line */
    if (found == NULL || sscanf(found, "/e%o.p%o.d%o", &effective, &permitted, &inherited) != 3) return false;
    const char *at = strchr(found, '@');
    if (at != NULL) sscanf(at, "@%u", &owner);
    return ((owner == (unsigned)getpid() ? effective : inherited) >> SEE_LOCAL_PROC_STAT & 1) != 0;
}

/* Stores the names of the optional data that the tool needs, and returns their number. */
static size_t list_kinds(const struct needs *needs, char **kinds) {
    size_t count = 0;
    if (needs->threads) kinds[count++] = "threads";
    if (needs->machine) kinds[count++] = "machine";
    if (needs->wchan) kinds[count++] = "wchan";
    if (needs->everything && geteuid() == 0) kinds[count++] = "restricted";
    for (unsigned i = 0; needs->everything && i < PART_COUNT - PART_FILES; i++)
        kinds[count++] = control_string(view_files[i].name);
    return count;
}

static struct encoded_view fetch_view(const struct needs *needs) {
    char *kinds[4 + PART_COUNT - PART_FILES];
    struct frame reply;
    int agent = view_connect();
    if (agent < 0 && (errno == ENOENT || errno == ECONNREFUSED))
        die(EXIT_REFUSED, "%s", explain_absent_agent());
    if (agent < 0) die(EXIT_REFUSED, "cannot connect to the agent on this node: %m");
    if (!view_request(agent, FRAME_VIEW,
                      CONTROL(view_request, .n_kinds = list_kinds(needs, kinds), .kinds = kinds), &reply))
        die(EXIT_REFUSED, "the agent on this node did not respond: %m");
    close(agent);
    if (reply.type == FRAME_VIEW_REFUSED) die(EXIT_REFUSED, "%s", UNPACK_OR_DIE(failure, &reply)->reason);
    return (struct encoded_view){reply.payload, reply.size};
}

/*
 * Returns whether the user has only a rootless agent, which serves a list of tasks but no /proc view. The
 * socket paths must match cli/standalone/connection.ts.
 */
static bool uses_rootless_agent(void) {
    char path[4096];
    const char *socket_override = getenv("KRG_SOCKET"), *runtime = getenv("XDG_RUNTIME_DIR"),
               *home = getenv("HOME");
    if (access("/run/krg/view.sock", F_OK) == 0) return false;
    if (socket_override != NULL && *socket_override != '\0') return true;
    if (runtime != NULL && *runtime != '\0') snprintf(path, sizeof path, "%s/krg/krgd.sock", runtime);
    else snprintf(path, sizeof path, "%s/.krg/run/krgd.sock", home == NULL ? "" : home);
    return access(path, F_OK) == 0;
}

/* Adds a library from native/build to LD_PRELOAD. Needs /proc/self/exe, so call before /proc is replaced. */
static void preload(const char *library) {
    char list[12800];
    const char *previous = getenv("LD_PRELOAD");
    package_file_path(list, sizeof list, library);
    size_t length = strlen(list);
    if (previous != NULL) snprintf(list + length, sizeof list - length, ":%s", previous);
    setenv("LD_PRELOAD", list, 1);
}

static void preload_owners(void) {
    if (geteuid() != 0) preload("native/build/krg-owners.so");
}

_Noreturn static void run_with_snapshot(char **command, struct needs needs) {
    const struct view_self self = {(uint32_t)getpid(), command[0], command};
    bool local = sees_local_metrics();
    struct encoded_view view = fetch_view(&needs);
    preload_owners();
    int real_proc;
    write_snapshot(view, enter_empty_view(&real_proc), &self,
                   (struct tree_options){.local = local, .memory = needs.memory, .threads = needs.threads});
    attach_real_proc(real_proc);
    exec_or_die(command);
}

/*
 * Preloads krg-steer.so (commands/preload/steer.c), which routes the tool's kill and renice calls through the
 * agent, so that they reach processes on any node. The library also fills the NODE column
 * (commands/preload/node-column.c).
 */
static void preload_steering(void) {
    char script[4200], launcher[16];
    const char *previous_preload = getenv("LD_PRELOAD");
    package_file_path(script, sizeof script, "dist/cli/standalone/processes/steer-main.js");
    if (previous_preload != NULL) setenv("KRG_STEER_PRELOAD", previous_preload, 1);
    snprintf(launcher, sizeof launcher, "%d", start_steering_launcher(script));
    setenv("KRG_STEER", launcher, 1);
    preload("native/build/krg-steer.so");
}

_Noreturn static void run_with_live_view(char **command) {
    bool local = sees_local_metrics();
    size_t name_length = inspect_nodes(fetch_view(&(struct needs){.threads = false}));
    preload_steering();
    preload_owners();
    enter_live_view(local);
    bool is_htop = strcmp(command[0], "htop") == 0;
    if (is_htop && !local) mount_cpu_directories();
    if (is_htop) prepare_htop_settings();
    else prepare_top_settings(command + 1, name_length);
    exec_or_die(command);
}

/* `krgtop --htop OPTION...` runs htop instead of top. */
static char **choose_top(char **command) {
    if (command[1] == NULL || strcmp(command[1], "--htop") != 0) return command;
    command[1] = "htop";
    return command + 1;
}

/*
 * Appends the root PID 0, unless the user named a process or user. The parent of each node's first process is
 * not in /proc, and without this argument pstree would look for the single init of one machine.
 */
static char **add_root_argument(char **command) {
    static char *extended[1024];
    size_t count = 0;
    for (; command[count] != NULL && count < 1000; count++) extended[count] = command[count];
    if (names_process(command + 1)) return command;
    extended[count] = "0";
    return extended;
}

/* Returns whether krg answers the command line instead of the wrapped tool. ps and pstree have their own -h.
 */
static bool has_krg_option(const struct tool *tool, char **arguments) {
    return has_option(arguments, "--help") || has_option(arguments, "--version") ||
           has_option(arguments, "--json") ||
           (has_option(arguments, "-h") && strcmp(tool->program, "ps") != 0 &&
            strcmp(tool->program, "pstree") != 0);
}

int main(int argc, char **argv) {
    if (argc < 1) die(EXIT_USAGE, "argv[0] is missing: it must be the name of a krg command");
    const struct tool *tool = find_tool(basename(argv[0]));
    program_name = tool->name;
    char **command = argv;
    command[0] = (char *)tool->program;
    if (strcmp(tool->name, "krgps") == 0 &&
        (has_krg_option(tool, argv + 1) || uses_builtin_format(argv + 1) || uses_rootless_agent()))
        run_command_in_agent("krgps", argv + 1);
    if (has_krg_option(tool, argv + 1)) exec_standalone(tool->name, argv + 1);
    if (strcmp(tool->name, "krgtop") == 0) command = choose_top(command);
    check_options(command, tool->exit_option);
    if (strcmp(tool->name, "krgps") == 0) run_with_snapshot(command, ps_needs(argv + 1));
    if (strcmp(tool->name, "krgpgrep") == 0) run_with_snapshot(command, pgrep_needs(argv + 1));
    if (strcmp(tool->name, "krgpstree") == 0)
        run_with_snapshot(add_root_argument(command), (struct needs){.threads = true});
    /* top needs the live view because it compares two samples, even when printing only one screen. */
    run_with_live_view(command);
}
