/* Part of krg-ctty.so, which is preloaded into `criu restore`. Keeps the POSIX locks on mapped files. */
#pragma once
#include <fcntl.h>

/* Call after the process has restored a POSIX lock. Returns 0, or -ENOLCK if the tree has too many locks. */
long record_posix_lock(int fd, const struct flock *range);
