/* Access to open files through /proc/self/fd, in the homefs file server on the home node. */
#pragma once

/*
 * Returns "self/fd/FD". The path is relative because /proc is masked by a mount, while the server's working
 * directory is the real /proc. The result is valid until this thread's next call.
 */
const char *proc_path(int fd);

/*
 * Opens the file behind a descriptor, usually an O_PATH descriptor, with new flags. Returns -1 with errno on
 * failure.
 */
int reopen(int fd, int flags);
