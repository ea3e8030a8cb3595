/* Classifies the file system of an open file. See file-system-types.h. */
#include "base/files/file-system-types.h"

#include <linux/magic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/vfs.h>

/* The kernel's headers lack these constants, or did so until recently. */
enum { EXFAT = 0x2011bab0, NTFS3 = 0x7366746e, ZFS = 0x2fc12fc1 };
enum { LUSTRE = 0x0bd00bd0, GPFS = 0x47504653, BEEGFS = 0x19830326 };
#define BCACHEFS 0xca451a4e
#define CIFS 0xff534d42
#define SMB2 0xfe534d42

static const uint32_t LOCAL_TYPES[] = {EXT4_SUPER_MAGIC,
                                       XFS_SUPER_MAGIC,
                                       BTRFS_SUPER_MAGIC,
                                       F2FS_SUPER_MAGIC,
                                       TMPFS_MAGIC,
                                       RAMFS_MAGIC,
                                       OVERLAYFS_SUPER_MAGIC,
                                       SQUASHFS_MAGIC,
                                       EROFS_SUPER_MAGIC_V1,
                                       ISOFS_SUPER_MAGIC,
                                       MSDOS_SUPER_MAGIC,
                                       AUTOFS_SUPER_MAGIC,
                                       EXFAT,
                                       NTFS3,
                                       ZFS,
                                       BCACHEFS};
static const uint32_t NETWORK_TYPES[] = {NFS_SUPER_MAGIC, CEPH_SUPER_MAGIC, CIFS, SMB2, LUSTRE, GPFS, BEEGFS};

static bool has_type(int fd, const uint32_t *types, size_t count) {
    struct statfs system;
    if (fstatfs(fd, &system) != 0) return false;
    for (size_t i = 0; i < count; i++)
        if ((uint32_t)system.f_type == types[i]) return true;
    return false;
}

bool is_on_local_file_system(int fd) {
    return has_type(fd, LOCAL_TYPES, sizeof LOCAL_TYPES / sizeof *LOCAL_TYPES);
}

bool is_on_storage_file_system(int fd) {
    return is_on_local_file_system(fd) ||
           has_type(fd, NETWORK_TYPES, sizeof NETWORK_TYPES / sizeof *NETWORK_TYPES);
}
