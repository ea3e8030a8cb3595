/*
 * Part of krg-skip.so, which is preloaded into `criu dump`. CRIU calls fstatfs(2) for every open or mapped
 * file, and uses only the type of the file system. The kernel does not cache the result for FUSE, so each
 * call on homefs would add a round trip to the home node to the downtime.
 */
#include "base/system/no-libc.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>

__attribute__((visibility("default"))) int fstatfs64(int fd, struct statfs64 *result);

/* Reports only the type for a file on the FUSE mount that the latest real call has found. */
int fstatfs64(int fd, struct statfs64 *result) {
    static uint64_t fuse_mount_id; /* cannot be reused, because the frozen tree keeps the mount busy */
    struct statx file;
    bool has_mount_id = preload_syscall5(SYS_statx, fd, (long)"", AT_EMPTY_PATH | AT_STATX_DONT_SYNC,
                                         STATX_MNT_ID, (long)&file) == 0 &&
                        (file.stx_mask & STATX_MNT_ID) != 0 && file.stx_mnt_id != 0;
    if (has_mount_id && file.stx_mnt_id == fuse_mount_id) {
        *result = (struct statfs64){.f_type = FUSE_SUPER_MAGIC};
        return 0;
    }
    long status = preload_syscall(SYS_fstatfs, fd, (long)result, 0, 0);
    if (status == 0 && has_mount_id && result->f_type == FUSE_SUPER_MAGIC) fuse_mount_id = file.stx_mnt_id;
    return (int)preload_set_errno(status);
}
