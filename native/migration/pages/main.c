/*
 * krg-pages transfers the bulk data of a migration. The agent (krgd) starts `serve` on the source node to
 * send CRIU's image files and the memory of the frozen process tree. It starts `fetch` on the target node to
 * write the files and install the memory. Both sides keep running if the agent exits. See
 * docs/design/memory-transfer.md. `save` writes the memory of a process that is being suspended to a file.
 */
#include "base/system/errors.h"
#include "migration/pages/fetch.h"
#include "migration/pages/saved-memory.h"
#include "migration/pages/serve.h"

#include <stdlib.h>
#include <string.h>

/* A restarted agent reads the ID from the command line to identify the process. */
int main(int argc, char **argv) {
    program_name = "krg-pages";
    if (argc == 3 && strcmp(argv[1], "serve") == 0) serve_run();
    if (argc == 3 && strcmp(argv[1], "fetch") == 0) fetch_run(argv[2]);
    if (argc != 6 || strcmp(argv[1], "save") != 0)
        die(EXIT_USAGE, "usage: krg-pages serve|fetch ID, or krg-pages save FILE PROCESS IMAGE_PID RANGES");
    if (!save_memory(argv[2], argv[3], (uint32_t)atoi(argv[4]), argv[5])) die(EXIT_REFUSED, "%s", failure());
    return 0;
}
