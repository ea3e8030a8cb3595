/*
 * krg-netproxy gives migrated processes the network of their home node (the node where they started),
 * wherever they run. The agent (krgd) starts two endpoints. Mode `home` runs on the home node and owns the
 * real sockets. Mode `remote` runs on the remote node and provides the network that the processes see. Both
 * endpoints keep running if the agent exits. See docs/design/network-proxy.md.
 */
#include "base/system/errors.h"
#include "sandbox/netproxy/home/home.h"
#include "sandbox/netproxy/remote/remote.h"

#include <string.h>

/*
 * The ID argument is unused here. A restarted agent reads the ID from the command line to identify the
 * process.
 */
int main(int argc, char **argv) {
    program_name = "krg-netproxy";
    if (argc == 3 && strcmp(argv[1], "home") == 0) run_home();
    if (argc == 3 && strcmp(argv[1], "remote") == 0) run_remote();
    die(EXIT_USAGE, "usage: krg-netproxy home|remote ID");
}
