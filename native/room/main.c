/* krg-room: one end of a room, where programs have their home's files wherever they run. `home` serves them,
 * `host` mounts them. Both go on when the agent is gone. */
#include "lib/errors.h"
#include "room/home/home.h"
#include "room/host/host.h"

#include <string.h>

/* By its ID the next agent knows whose it is. */
int main(int argc, char **argv) {
    program_name = "krg-room";
    if (argc == 3 && strcmp(argv[1], "home") == 0) run_home();
    if (argc == 3 && strcmp(argv[1], "host") == 0) run_remote();
    die(EXIT_USAGE, "wanted: krg-room home ID, or krg-room host ID");
}
