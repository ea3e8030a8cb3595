/* Reads a file's creation time (btime) with statx(2). */
#include "base/files/file-btime.h"

#include <fcntl.h>
#include <sys/stat.h>

int64_t file_btime_ns(int directory, const char *name) {
    struct statx file;
    if (statx(directory, name, AT_SYMLINK_NOFOLLOW, STATX_BTIME, &file) != 0) return 0;
    return (file.stx_mask & STATX_BTIME) == 0 ? 0
                                              : file.stx_btime.tv_sec * 1000000000 + file.stx_btime.tv_nsec;
}
