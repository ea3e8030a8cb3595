/* krg-netproxy: one end of the network that programs have wherever they run, which is their home's. `home`
 * has the sockets, `host` what programs see. Both go on when the agent is gone. */
#include "lib/errors.h"
#include "netproxy/home/home.h"
#include "netproxy/remote/remote.h"

#include <string.h>

/* By its ID the next agent knows whose it is. */
int main(int argc, char **argv) {
    program_name = "krg-netproxy";
    if (argc == 3 && strcmp(argv[1], "home") == 0) run_home();
    if (argc == 3 && strcmp(argv[1], "remote") == 0) run_remote();
    die(EXIT_USAGE, "usage: krg-netproxy home|remote ID");
}
