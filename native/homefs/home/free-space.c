/* The space that a restricted homefs file server leaves free. See free-space.h. */
#include "homefs/home/free-space.h"

#include "homefs/home/exports.h"
#include "lib/disk-margin.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * By default, /tmp and /dev/shm may each take half of the memory. The inodes and page indexes of sparse files
 * take more memory again than their blocks, so half of each file system would be too much.
 */
enum { MEMORY_SHARE_DIVISOR = 4 };
/* tmpfs does not count the memory of an ACL. This size holds 63 entries. */
enum { MAX_MEMORY_ATTRIBUTE_BYTES = 512 };

static bool is_in_memory(const struct statfs *system) {
    return (uint32_t)system->f_type == TMPFS_MAGIC || (uint32_t)system->f_type == RAMFS_MAGIC;
}

/* Returns how many of the `unused` blocks or inodes are within the share. A `total` of 0 means no limit. */
static uint64_t unused_share(uint64_t total, uint64_t unused) {
    const uint64_t reserved = total - total / MEMORY_SHARE_DIVISOR;
    return unused > reserved ? unused - reserved : 0;
}

int stat_usable_space(int fd, struct statfs *system) {
    if (fstatfs(fd, system) != 0) return -1;
    if (!is_server_restricted() || !is_in_memory(system)) return 0;
    system->f_bavail = unused_share(system->f_blocks, system->f_bavail);
    system->f_ffree = unused_share(system->f_files, system->f_ffree);
    return 0;
}

bool has_room(int fd, uint64_t added_bytes) {
    struct statfs system;
    /* Only a network file system or FUSE can fail here, and its server then decides about the write. */
    if (!is_server_restricted() || stat_usable_space(fd, &system) != 0) return true;
    if (!is_in_memory(&system)) return keeps_disk_margin(&system, added_bytes);
    if (system.f_ffree > 0 && system.f_bavail * (uint64_t)system.f_frsize >= added_bytes) return true;
    return errno = ENOSPC, false;
}

/* A file system with shared extents, such as XFS or Btrfs, may allocate blocks for any write. */
static bool overwrites_in_place(int file) {
    struct statfs system;
    return fstatfs(file, &system) == 0 && (is_in_memory(&system) || system.f_type == EXT4_SUPER_MAGIC);
}

bool has_room_for_write(int file, uint64_t offset, uint64_t size) {
    if (has_room(file, size)) return true;
    if (!overwrites_in_place(file)) return errno = ENOSPC, false;
    const off_t hole = lseek(file, (off_t)offset, SEEK_HOLE); /* the end of the file counts as a hole */
    if (hole >= 0 && (uint64_t)hole - offset >= size) return true;
    return errno = ENOSPC, false;
}

bool has_room_for_attribute(int fd, uint64_t size) {
    struct statfs system;
    if (is_server_restricted() && size > MAX_MEMORY_ATTRIBUTE_BYTES && fstatfs(fd, &system) == 0 &&
        is_in_memory(&system))
        return errno = ENOSPC, false;
    return has_room(fd, size);
}

int allocate_range(int file, int mode, uint64_t offset, uint64_t length) {
    const bool is_valid = length > 0 && length <= INT64_MAX && offset <= INT64_MAX - length;
    if (!is_server_restricted() || !is_valid || (mode & FALLOC_FL_PUNCH_HOLE) != 0)
        return fallocate(file, mode, (off_t)offset, (off_t)length);
    /* A range that cannot fit, even if all of the file's blocks lie within the range, gets no part. */
    struct stat status;
    if (fstat(file, &status) != 0) return -1;
    const uint64_t allocated_bytes = (uint64_t)status.st_blocks * S_BLKSIZE;
    if (length > allocated_bytes && !has_room(file, length - allocated_bytes)) return -1;
    for (uint64_t done = 0; done < length; done += MAX_GROWTH_STEP_BYTES) {
        const uint64_t step = MIN(length - done, MAX_GROWTH_STEP_BYTES);
        if (!has_room_for_write(file, offset + done, step) ||
            fallocate(file, mode, (off_t)(offset + done), (off_t)step) != 0)
            return -1;
    }
    return 0;
}
