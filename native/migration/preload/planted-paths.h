/* Keeps a restore's sockets and named pipes away from other users, in krg-ctty.so. See planted-paths.c. */
#pragma once

/*
 * Checks the result `fd` of opening `path`. Closes a named pipe that any user could have planted, and then
 * returns -EACCES. Otherwise returns `fd`.
 */
long reject_planted_pipe(long fd, int directory, const char *path);
