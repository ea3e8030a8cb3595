/* What krg-restart does to a job's files, without the job: put-back COPIES SINCE_MS COPY:MODE:FILE... */
#include "restart/restart.h"

#include <stdlib.h>

int main(int argc, char **argv) {
    if (argc < 4) return 2;
    open_saved_files(argv[1], (const char *const *)argv + 3, argc - 3);
    put_files_back(atoll(argv[2]));
    return 0;
}
