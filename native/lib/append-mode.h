/* Two writers of one open file, one of which has moved, have one end of the file in common, but not its
 * offset. */
#pragma once
#include <stdbool.h>

/* Whether writes through this open file go to its end, wherever it stands. False with errno. */
bool set_append(int fd, bool append);
