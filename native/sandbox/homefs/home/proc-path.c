/* Access to open files through /proc/self/fd, in the homefs file server on the home node. */
#include "sandbox/homefs/home/proc-path.h"

#include <fcntl.h>
#include <stdio.h>

const char *proc_path(int fd) {
    static __thread char path[32];
    snprintf(path, sizeof path, "self/fd/%d", fd);
    return path;
}

int reopen(int fd, int flags) {
    return open(proc_path(fd), flags | O_CLOEXEC);
}
