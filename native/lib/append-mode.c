/* See lib/append-mode.h. */
#include "lib/append-mode.h"

#include <fcntl.h>

bool set_append(int fd, bool append) {
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && fcntl(fd, F_SETFL, append ? flags | O_APPEND : flags & ~O_APPEND) == 0;
}
