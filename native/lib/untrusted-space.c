/* How far an untrusted node's data may fill a file system. See untrusted-space.h. */
#include "lib/untrusted-space.h"

#include "lib/disk-margin.h"

#include <errno.h>
#include <linux/magic.h>

/*
 * By default, /tmp and /dev/shm may each take half of the memory. The inodes and page indexes of sparse files
 * take more memory again than their blocks, so half of each file system would be too much.
 */
enum { MEMORY_SHARE_DIVISOR = 4 };

bool is_in_memory(const struct statfs *system) {
    return (uint32_t)system->f_type == TMPFS_MAGIC || (uint32_t)system->f_type == RAMFS_MAGIC;
}

/* Returns how many of the `unused` blocks or inodes are within the share. A `total` of 0 means no limit. */
static uint64_t unused_share(uint64_t total, uint64_t unused) {
    const uint64_t reserved = total - total / MEMORY_SHARE_DIVISOR;
    return unused > reserved ? unused - reserved : 0;
}

void limit_to_untrusted_share(struct statfs *system) {
    if (!is_in_memory(system)) return;
    system->f_bavail = unused_share(system->f_blocks, system->f_bavail);
    system->f_ffree = unused_share(system->f_files, system->f_ffree);
}

bool has_untrusted_space(int fd, uint64_t added_bytes) {
    struct statfs system;
    /* Only a network file system or FUSE can fail here, and its server then decides about the write. */
    if (fstatfs(fd, &system) != 0) return true;
    if (!is_in_memory(&system)) return keeps_disk_margin(&system, added_bytes);
    limit_to_untrusted_share(&system);
    if (system.f_ffree > 0 && system.f_bavail * (uint64_t)system.f_frsize >= added_bytes) return true;
    return errno = ENOSPC, false;
}
