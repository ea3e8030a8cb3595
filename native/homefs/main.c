/* krg-homefs: one end of a room, where programs have their home's files wherever they run. `home` serves
 * them, `host` mounts them. Both go on when the agent is gone. */
#include "homefs/home/home.h"
#include "homefs/remote/remote.h"
#include "lib/errors.h"

#include <string.h>

/* By its ID the next agent knows whose it is. */
int main(int argc, char **argv) {
    program_name = "krg-homefs";
    if (argc == 3 && strcmp(argv[1], "home") == 0) run_home();
    if (argc == 3 && strcmp(argv[1], "remote") == 0) run_remote();
    die(EXIT_USAGE, "usage: krg-homefs home|remote ID");
}
