/* krgadm, krgcapset, krgkill, krgrenice, krgwait, migrate: each is this program under its name. */
#include "lib/agent-command.h"
#include "lib/errors.h"

#include <libgen.h>

int main(int argc, char **argv) {
    if (argc < 1) die(EXIT_USAGE, "this program has to be called by its name");
    program_name = basename(argv[0]);
    run_command_in_agent(program_name, argv + 1);
}
