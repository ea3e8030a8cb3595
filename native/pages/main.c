/* krg-pages: one side of a move's data connection: `serve` sends image files and the memory of a frozen
 * unit, `fetch` writes and fills them. Goes on when the agent is gone. */
#include "lib/errors.h"
#include "pages/fetch.h"
#include "pages/serve.h"

#include <string.h>

/* By its ID the next agent knows whose it is. */
int main(int argc, char **argv) {
    program_name = "krg-pages";
    if (argc == 3 && strcmp(argv[1], "serve") == 0) serve_run();
    if (argc == 3 && strcmp(argv[1], "fetch") == 0) fetch_run();
    die(EXIT_USAGE, "usage: krg-pages serve|fetch ID");
}
