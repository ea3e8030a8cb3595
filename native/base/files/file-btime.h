/*
 * Reads a file's creation time (btime). A new file can reuse the inode number of a deleted file, and the
 * creation time tells the two apart.
 */
#pragma once
#include <stdint.h>

/*
 * Returns the creation time of `name` in `directory`, in nanoseconds since the epoch, without following a
 * symbolic link. Returns 0 on an error or if the file system does not report creation times.
 */
int64_t file_btime_ns(int directory, const char *name);
