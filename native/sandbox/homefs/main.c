/*
 * krg-homefs: a FUSE file system that gives migrated processes the files of their home node. Mode `home` runs
 * on the home node and serves the files. Mode `remote` runs on the node where the processes run, and mounts
 * the files as the root of their sandbox. The agent (krgd) starts both ends, which keep running if the agent
 * exits. Mode `undo` rolls a job back from the undo log of a server that has died.
 */
#include "base/system/errors.h"
#include "base/system/linux-calls.h"
#include "sandbox/homefs/common/mapping-helper.h"
#include "sandbox/homefs/home/home.h"
#include "sandbox/homefs/home/undo-command.h"
#include "sandbox/homefs/remote/remote.h"

#include <string.h>

/*
 * The ID argument is unused here. A restarted agent reads the ID from the command line to match the process
 * to its sandbox.
 */
int main(int argc, char **argv) {
    program_name = "krg-homefs";
    join_new_keyring(); /* before any lookup for a user, because AFS, CIFS and fscrypt take keys from the
                           keyring */
    init_mapping_helper(argv);
    if (argc == 3 && strcmp(argv[1], "home") == 0) run_home();
    if (argc == 3 && strcmp(argv[1], "remote") == 0) run_remote();
    if (argc == 2 && strcmp(argv[1], "undo") == 0) run_undo();
    die(EXIT_USAGE, "usage: krg-homefs home|remote ID, or krg-homefs undo");
}
