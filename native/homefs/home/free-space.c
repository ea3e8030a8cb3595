/* The space that a restricted homefs file server leaves free. See free-space.h. */
#include "homefs/home/free-space.h"

#include "homefs/home/exports.h"
#include "lib/untrusted-space.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

/* tmpfs does not count the memory of an ACL. This size holds 63 entries. */
enum { MAX_MEMORY_ATTRIBUTE_BYTES = 512 };

int stat_usable_space(int fd, struct statfs *system) {
    if (fstatfs(fd, system) != 0) return -1;
    if (is_server_restricted()) limit_to_untrusted_share(system);
    return 0;
}

bool has_space(int fd, uint64_t added_bytes) {
    return !is_server_restricted() || has_untrusted_space(fd, added_bytes);
}

/* A file system with shared extents, such as XFS or Btrfs, may allocate blocks for any write. */
static bool overwrites_in_place(int file) {
    struct statfs system;
    return fstatfs(file, &system) == 0 && (is_in_memory(&system) || system.f_type == EXT4_SUPER_MAGIC);
}

bool has_space_for_write(int file, uint64_t offset, uint64_t size) {
    if (has_space(file, size)) return true;
    if (!overwrites_in_place(file)) return errno = ENOSPC, false;
    const off_t hole = lseek(file, (off_t)offset, SEEK_HOLE); /* the end of the file counts as a hole */
    if (hole >= 0 && (uint64_t)hole - offset >= size) return true;
    return errno = ENOSPC, false;
}

bool has_space_for_attribute(int fd, uint64_t size) {
    struct statfs system;
    if (is_server_restricted() && size > MAX_MEMORY_ATTRIBUTE_BYTES && fstatfs(fd, &system) == 0 &&
        is_in_memory(&system))
        return errno = ENOSPC, false;
    return has_space(fd, size);
}

int allocate_range(int file, int mode, uint64_t offset, uint64_t length) {
    const bool is_valid = length > 0 && length <= INT64_MAX && offset <= INT64_MAX - length;
    if (!is_server_restricted() || !is_valid || (mode & FALLOC_FL_PUNCH_HOLE) != 0)
        return fallocate(file, mode, (off_t)offset, (off_t)length);
    /* A range that cannot fit, even if all of the file's blocks lie within the range, gets no part. */
    struct stat status;
    if (fstat(file, &status) != 0) return -1;
    const uint64_t allocated_bytes = (uint64_t)status.st_blocks * S_BLKSIZE;
    if (length > allocated_bytes && !has_space(file, length - allocated_bytes)) return -1;
    for (uint64_t done = 0; done < length; done += MAX_GROWTH_STEP_BYTES) {
        const uint64_t step = MIN(length - done, MAX_GROWTH_STEP_BYTES);
        if (!has_space_for_write(file, offset + done, step) ||
            fallocate(file, mode, (off_t)(offset + done), (off_t)step) != 0)
            return -1;
    }
    return 0;
}
