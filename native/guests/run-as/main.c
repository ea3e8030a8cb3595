/*
 * krg-run-as: executes a command with the credentials, limits and cgroup of a user's process, so that the
 * command inherits none of the agent's privileges. The root agent (krgd) uses this program to start tasks.
 *
 *   krg-run-as REQUEST COMMAND [ARGS...]
 *
 * REQUEST is a RunAs message (proto/native/control.proto) in hexadecimal. The command starts in /.
 *
 * The task's environment comes from another node, so the dynamic loader and the C library of this root
 * process must not act on it. The command's variable NAME is therefore passed as KRG_ENV_NAME. No other
 * variable reaches the command.
 */
#include "base/process/cgroup-files.h"
#include "base/process/exec-command.h"
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "guests/common/launch-spec.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FIRST_UNUSED_FD = 4 }; /* descriptor 3 connects a task to the agent */

/* Tries each cgroup in turn, because the user's own cgroup disappears when the user logs out. */
static void enter_cgroup(const RunAs *request) {
    for (size_t i = 0; i < request->n_cgroups && join_cgroup(request->cgroups[i]) != 0; i++)
        if (i + 1 == request->n_cgroups) die(EXIT_REFUSED, "cannot join the cgroup: %m");
}

static void unwrap_environment(void) {
    static const char PREFIX[] = "KRG_ENV_"; /* must match agent/migration/tasks/task-credentials.ts */
    char **next = environ;
    for (char **variable = environ; *variable != NULL; variable++)
        if (strncmp(*variable, PREFIX, strlen(PREFIX)) == 0) *next++ = *variable + strlen(PREFIX);
    *next = NULL;
}

int main(int argc, char **argv) {
    program_name = "krg-run-as";
    if (argc < 3) die(EXIT_USAGE, "missing arguments; this program is internal to krgd");
    const RunAs *request = UNPACK_ARGUMENTS(run_as, argv + 1, 1);
    enter_cgroup(request);
    ignore_signals(0);
    if (!apply_privileged_resources(request->resources) || !apply_limits(request->resources) ||
        !apply_login_uid(request->credentials, 0) || !apply_credentials(request->credentials))
        die(EXIT_REFUSED, "%s", failure());
    if (chdir("/") != 0) die(EXIT_REFUSED, "cannot enter /: %m");
    if (request->has_umask) umask(request->umask & 0777);
    close_from(FIRST_UNUSED_FD); /* the agent may have inherited descriptors from root's shell */
    unwrap_environment();
    exec_or_die(argv + 2);
}
