/*
 * krg-run-as: becomes a command that has the rights, the limits and the place of a process of its user's, and
 * nothing that is the agent's. The first word with which it may enter a cgroup counts. An agent without root
 * has no others to give.
 *   krg-run-as [cgroup=DIR]... directory=DIR [KEY=VALUE]... -- COMMAND [ARGS...]     keys as in PROGRAM
 */
#include "lib/cgroup-files.h"
#include "lib/errors.h"
#include "lib/exec-command.h"
#include "lib/launch-spec.h"

#include <stddef.h>
#include <string.h>
#include <unistd.h>

/* That of its user has gone if he has logged out meanwhile. */
static void enter_cgroup(const struct launch_spec *spec) {
    const char *cgroup_path = next_value(spec, "cgroup", NULL);
    if (cgroup_path == NULL) return;
    while (cgroup_path != NULL && join_cgroup(cgroup_path) != 0)
        cgroup_path = next_value(spec, "cgroup", cgroup_path);
    if (cgroup_path == NULL) die(EXIT_REFUSED, "cannot join the cgroup: %m");
}

int main(int argc, char **argv) {
    int separator_index = 1;
    program_name = "krg-run-as";
    while (separator_index < argc && strcmp(argv[separator_index], "--") != 0) separator_index++;
    if (separator_index == 1 || separator_index + 1 >= argc)
        die(EXIT_USAGE, "missing arguments; this program is internal to krgd");
    /* The kernel lays arguments one behind the other. */
    const struct launch_spec spec = {.text = argv[1], .size = (size_t)(argv[separator_index] - argv[1])};
    enter_cgroup(&spec);
    if (getuid() == 0 && !apply_process_state(&spec)) die(EXIT_REFUSED, "%s", failure());
    const char *directory = next_value(&spec, "directory", NULL);
    if ((directory == NULL || chdir(directory) != 0) && chdir("/") != 0)
        die(EXIT_REFUSED, "cannot enter /: %m");
    exec_or_die(argv + separator_index + 1);
}
