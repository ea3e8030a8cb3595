/*
 * Sets or clears O_APPEND on an open file, so that a migrated process and a process that stays behind can
 * both write to the file without sharing an offset.
 */
#include "lib/append-mode.h"

#include <fcntl.h>

bool set_append(int fd, bool append) {
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && fcntl(fd, F_SETFL, append ? flags | O_APPEND : flags & ~O_APPEND) == 0;
}
