/*
 * krg-run-as: executes a command with the credentials, limits and cgroup of a user's process, so that the
 * command inherits none of the agent's privileges. The root agent (krgd) uses this program to start tasks.
 *
 *   krg-run-as [cgroup=DIR]... [KEY=VALUE]... -- COMMAND [ARGS...]
 *
 * The first cgroup that can be joined is used. The KEY=VALUE pairs are those of a launch specification
 * (lib/launch-spec.h). The command starts in /.
 *
 * The task's environment comes from another node, so the dynamic loader and the C library of this root
 * process must not act on it. The command's variable NAME is therefore passed as KRG_ENV_NAME. No other
 * variable reaches the command.
 */
#include "lib/cgroup-files.h"
#include "lib/errors.h"
#include "lib/exec-command.h"
#include "lib/launch-spec.h"

#include <stddef.h>
#include <string.h>
#include <unistd.h>

/* Tries each cgroup in turn, because the user's own cgroup disappears when the user logs out. */
static void enter_cgroup(const struct launch_spec *spec) {
    const char *cgroup_path = next_value(spec, "cgroup", NULL);
    if (cgroup_path == NULL) return;
    while (cgroup_path != NULL && join_cgroup(cgroup_path) != 0)
        cgroup_path = next_value(spec, "cgroup", cgroup_path);
    if (cgroup_path == NULL) die(EXIT_REFUSED, "cannot join the cgroup: %m");
}

static void unwrap_environment(void) {
    static const char PREFIX[] = "KRG_ENV_"; /* must match agent/migration/tasks/task-credentials.ts */
    char **next = environ;
    for (char **variable = environ; *variable != NULL; variable++)
        if (strncmp(*variable, PREFIX, strlen(PREFIX)) == 0) *next++ = *variable + strlen(PREFIX);
    *next = NULL;
}

int main(int argc, char **argv) {
    int separator_index = 1;
    program_name = "krg-run-as";
    while (separator_index < argc && strcmp(argv[separator_index], "--") != 0) separator_index++;
    if (separator_index == 1 || separator_index + 1 >= argc)
        die(EXIT_USAGE, "missing arguments; this program is internal to krgd");
    /*
     * The kernel stores the argument strings contiguously, so they already form a list of NUL-terminated
     * pairs.
     */
    const struct launch_spec spec = {.text = argv[1], .size = (size_t)(argv[separator_index] - argv[1])};
    enter_cgroup(&spec);
    if (!apply_process_state(&spec)) die(EXIT_REFUSED, "%s", failure());
    if (chdir("/") != 0) die(EXIT_REFUSED, "cannot enter /: %m");
    unwrap_environment();
    exec_or_die(argv + separator_index + 1);
}
