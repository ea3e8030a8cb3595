/*
 * krg-command: the executable behind krgadm, krgcapset, krgkill, krgrenice, krgwait and migrate. The name in
 * argv[0] selects the command, which the local agent (krgd) then runs.
 */
#include "base/system/errors.h"
#include "commands/common/agent-command.h"

#include <libgen.h>

int main(int argc, char **argv) {
    if (argc < 1) die(EXIT_USAGE, "argv[0] is missing: it must be the name of a krg command");
    program_name = basename(argv[0]);
    run_command_in_agent(program_name, argv + 1);
}
