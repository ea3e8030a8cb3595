/*
 * Part of krg-skip.so and krg-ctty.so. Lets a CRIU with a user's credentials open a regular file that the
 * user owns but whose mode denies the access, such as a file that was made read-only while a program was
 * writing it.
 */
#pragma once

/*
 * Widens the mode of the file temporarily, and opens the file with `flags`. Closes the O_PATH descriptor
 * `path_fd`, which may be negative. Returns a descriptor or -errno.
 */
long reopen_own_file(long path_fd, int flags);
