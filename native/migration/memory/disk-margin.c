/* Keeps a process's memory and images from filling a file system; see disk-margin.h. */
#include "migration/memory/disk-margin.h"

#include <errno.h>
#include <sys/param.h>
#include <sys/statfs.h>

/* The margin is a fraction of a small file system, and a fixed amount of a large one. */
enum { MARGIN_DIVISOR = 16, MAX_MARGIN_BYTES = 64 << 20, MAX_MARGIN_INODES = 16384 };

static bool keeps_disk_margin(const struct statfs *disk, uint64_t added_bytes) {
    if (disk->f_blocks == 0) return true; /* a tmpfs without a size limit */
    const uint64_t block_bytes = (uint64_t)disk->f_frsize;
    const uint64_t margin_bytes = MIN(disk->f_blocks * block_bytes / MARGIN_DIVISOR, MAX_MARGIN_BYTES);
    if (disk->f_bavail * block_bytes >= margin_bytes + added_bytes &&
        disk->f_ffree >= MIN(disk->f_files / MARGIN_DIVISOR, MAX_MARGIN_INODES))
        return true;
    errno = ENOSPC;
    return false;
}

bool has_disk_margin(int file, uint64_t added_bytes) {
    struct statfs disk;
    return fstatfs(file, &disk) != 0 || keeps_disk_margin(&disk, added_bytes);
}
