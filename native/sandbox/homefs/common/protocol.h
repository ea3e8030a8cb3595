/*
 * Wire protocol between the two ends of krg-homefs: the FUSE client on the remote node and the file server on
 * the home node. After a hello in each direction, the TLS connection carries the kernel's FUSE messages, with
 * the extensions defined here.
 */
#pragma once
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <stdint.h>
#include <sys/inotify.h>

/* The service name from which the endpoint ID is derived (transport/connections/transport.h). */
#define HOMEFS_SERVICE "homefs"

enum {
    MAX_DATA_BYTES = 1 << 20,
    MAX_MESSAGE_BYTES = MAX_DATA_BYTES + 8192,
};

/* Every FUSE node ID that the home end assigns is less than this limit. */
enum { MAX_NODES = 1 << 20 };

/* The lowest bits of a file handle are its slot in the home end's table. */
enum { MAX_HANDLES = 1 << 16 };

static inline uint32_t slot_of_handle(uint64_t handle) {
    return (uint32_t)(handle % MAX_HANDLES);
}

/*
 * The remote end sends the first hello, and the home end echoes the hello. A reply with session 0 means that
 * a newer remote end has replaced this one. `invalidation_count` is the number of notifications that the
 * remote end has received, so that the home end can replay those lost with a connection.
 */
struct hello {
    uint64_t magic, session, invalidation_count;
};

#define HELLO_MAGIC 0x336d6f6f72677268ULL

/*
 * Set in `unique` of a resent request, which may already have been executed. This is the kernel's own
 * FUSE_UNIQUE_RESEND bit.
 */
#define RESEND_BIT (1ULL << 63)

/*
 * In a request that may change a file (other than its extended attributes), the remote end replaces the PID
 * with the root PID of the requesting process tree (the processes that migrated together). All other requests
 * carry NO_TREE, as do those of krg's own helpers. UNKNOWN_TREE means that the tree could not be determined.
 */
enum { NO_TREE = 0, UNKNOWN_TREE = INT32_MAX };

/*
 * Added to the tree's PID if the requester is an orphan: a process in the tree's cgroup whose parent has
 * exited, as in `(command &)`. The orphans that a checkpoint has omitted count as NO_TREE, so the bit marks
 * only an orphan that a restart from the checkpoint would start again.
 */
#define ORPHAN_BIT (1U << 31)

/*
 * The kernel never caches the ACL of the FUSE root (node ID 1), because it creates that inode before ACL
 * support is negotiated. Every path lookup from the root would then request the ACL. The FUSE root is
 * therefore an empty directory, in which the home's / appears under this name.
 */
#define HOME_ROOT_NAME "home"

/*
 * The reply to a FUSE_LOOKUP of a directory that is on another file system than its parent, or has other
 * MIRRORED_ATTRIBUTES. The remote end mounts that directory (remote/mounter.h).
 */
struct mount_entry {
    struct fuse_entry_out entry;
    uint64_t device; /* st_dev on the home node, or ROOT_DEVICE for the file system of the home's / */
    uint32_t directory_generation; /* of the parent */
    uint32_t attributes;           /* a subset of MIRRORED_ATTRIBUTES */
};
/* The values of MOUNT_ATTR_NOEXEC and MOUNT_ATTR_NOSYMFOLLOW. */
enum { MIRRORED_NOEXEC = 0x8, MIRRORED_NOSYMFOLLOW = 0x200000 };
enum { MIRRORED_ATTRIBUTES = MIRRORED_NOEXEC | MIRRORED_NOSYMFOLLOW };
enum { ROOT_DEVICE = 0 };

/*
 * Marks the node ID of a stub: the empty directory on which the remote end mounts a directory of the home's.
 * The lowest bits are that directory's node ID, and lookups of the stub count as lookups of that directory.
 * Every other request for a stub fails with ESTALE. In the FUSE root, a decimal node ID is the name of that
 * stub or file.
 */
#define STUB_BIT (1ULL << 62)

static inline uint32_t node_of_stub(uint64_t stub) {
    return (uint32_t)(stub % MAX_NODES);
}

/* Flag in fuse_attr.flags, where the kernel uses only two other bits: the file has no extended attributes. */
#define ATTR_NO_XATTRS (1U << 30)

/*
 * Flag in fuse_open_out.open_flags that the kernel ignores: the home end is short of descriptors, so the
 * remote end must not keep this handle open to share among readers.
 */
#define OPEN_NOT_SHAREABLE (1U << 30)

/*
 * Marks a file handle that the remote end has made up for one of the read-only opens that share a handle of
 * the home's. Locks belong to one open, so lock requests and FUSE_RELEASE carry the made-up handle, and the
 * home end closes no file for such a release. The home's own handles never have this bit.
 */
#define SHARED_OPEN_BIT (1ULL << 31)

/*
 * Flag in fuse_open_out.open_flags that the kernel ignores: the home end denies writes to this file while a
 * guest executes the file (home/busy-programs.h), so the remote end must forward each such open.
 */
#define OPEN_GUARDED_PROGRAM (1U << 29)

/*
 * Flag in a file handle: the file is open for writing on a network or FUSE file system, which may report a
 * failed write only on close(2). The remote end must forward each FUSE_FLUSH and wait for the result.
 */
#define HANDLE_NEEDS_FLUSH (1U << 30)
_Static_assert((HANDLE_NEEDS_FLUSH & SHARED_OPEN_BIT) == 0, "the flags of a file handle must not overlap");

static inline int needs_flush(const struct fuse_flush_in *flush) {
    return (flush->fh & HANDLE_NEEDS_FLUSH) != 0;
}

/*
 * Flag in fuse_open_in.open_flags, set by the remote end for the first read-only open of a file. The home end
 * may then append the whole file to the reply, behind the trailing attributes (remote/opened-contents.h).
 */
#define OPEN_WANTS_CONTENTS (1U << 30)
enum { MAX_OPENED_CONTENT_BYTES = 128 << 10 };

/*
 * The byte that the remote end appends to the name in a FUSE_LOOKUP if the process is about to open the file
 * for reading. For a regular file, the home end may then reply with an `opened_entry`, which the contents may
 * follow as for OPEN_WANTS_CONTENTS. The remote end answers the FUSE_OPEN itself, and releases the handle.
 */
enum { LOOKUP_WANTS_OPEN = 1 };
struct opened_entry {
    struct fuse_entry_out entry;
    struct fuse_open_out open;
};

/*
 * Flag in fuse_read_in.read_flags of a FUSE_READDIRPLUS, set by the remote end. The home end then sets
 * DIRENT_IS_LAST in fuse_dirent.type of the directory's last entry. The remote end clears that flag, and
 * answers the kernel's request for further entries itself.
 */
#define READ_WANTS_END (1U << 29)
#define DIRENT_IS_LAST (1U << 30)

/* Flags in fuse_open_in.flags. execve(2) sets __FMODE_EXEC, and a restore marks the executable's open. */
enum { OPEN_EXECUTED_PROGRAM = 040, OPEN_RESTORED_PROGRAM = O_ASYNC };

/* Whether a process is going to execute the file that it opens with these flags. */
static inline int opens_program(uint32_t flags) {
    return (flags & O_ACCMODE) == O_RDONLY && (flags & (OPEN_EXECUTED_PROGRAM | OPEN_RESTORED_PROGRAM)) != 0;
}

/*
 * Flag in fuse_read_in.read_flags, set by the remote end: the process has a shared writable mapping of the
 * file, so the sandbox must own the file first (home/mapped-files.h).
 */
#define READ_FOR_MAPPING (1U << 30)

/*
 * Flags in fuse_read_in.read_flags and fuse_write_in.write_flags, set by the remote end for a shared file
 * (home/shared-files.h). With TRANSFER_USES_OFFSET, the call uses and advances the file's offset.
 * TRANSFER_SPLICES marks a call such as sendfile(2), which stores the offset only at its end, without a lock.
 */
enum { TRANSFER_USES_OFFSET = 1 << 28, TRANSFER_SPLICES = 1 << 27 };

/* The error for a page fault on another node's file, and for a writeback of bytes that another node changed.
 */
enum { MAPPING_CONFLICT = EBUSY };

/*
 * Flags that the remote end sets in the unused field of a FUSE_GETATTR or FUSE_MKNOD for a named pipe, a
 * socket or a directory (remote/held-calls.h). With CONNECTS_PROCESSES, the calling process is about to open
 * the pipe, to bind or connect to the socket, or to lock the directory. Such a request carries the PID of the
 * process tree.
 */
enum { CALL_INSPECTED = 1, CONNECTS_PROCESSES = 2 };

/*
 * The errors for such a request: the remote end must ask again, or the call cannot succeed on the remote
 * node. native/migration/resume-wait/main.c recognizes WRONG_NODE.
 */
enum { RECALL_PENDING = EINPROGRESS, WRONG_NODE = EREMOTE };

/* The attribute that the remote node's kernel reads before it locks a directory (guests/init/flock-hook.h).
 */
#define DIRECTORY_LOCK_ATTRIBUTE "user.krg.flock"
/*
 * Followed by a thread ID, the attribute that guests/init/flock-worker.h reads on behalf of that thread. In
 * the `system` namespace, the kernel requires no read permission.
 */
#define REPORTED_LOCK_PREFIX "system.krg.flock."

static inline uint32_t call_flags(uint32_t opcode, const void *argument) {
    if (opcode == FUSE_MKNOD) return ((const struct fuse_mknod_in *)argument)->padding;
    return opcode == FUSE_GETATTR ? ((const struct fuse_getattr_in *)argument)->dummy : 0;
}

/* Whether the remote kernel caches the reply to a read. Only direct I/O names a lock owner. */
static inline int fills_page_cache(const struct fuse_read_in *read) {
    return (read->read_flags & FUSE_READ_LOCKOWNER) == 0;
}

/* Constants from linux/fuse.h of newer kernels. */
#define FUSE_DIRECT_IO_ALLOW_MMAP_ (1ULL << 36)
#define FUSE_HAS_RESEND_ (1ULL << 39)
enum { NOTIFY_RESEND = 7 };

/* The headers of Ubuntu 22.04 (Linux 5.15) also lack these constants. */
#ifndef FUSE_INIT_EXT
#define FUSE_INIT_EXT (1 << 30)
#endif
#ifndef FUSE_EXPIRE_ONLY
#define FUSE_EXPIRE_ONLY (1 << 0)
#endif
#ifndef FUSE_HAS_EXPIRE_ONLY
#define FUSE_HAS_EXPIRE_ONLY (1ULL << 35)
#endif
#if FUSE_KERNEL_MINOR_VERSION < 37
#define FUSE_TMPFILE 51
#endif

/*
 * The layouts of fuse_init_in, fuse_init_out and fuse_notify_inval_entry_out in newer kernels. Those headers
 * lack the fields `flags2` and `flags`.
 */
struct init_request {
    uint32_t major, minor, max_readahead, flags, flags2, unused[11];
};
struct init_reply {
    uint32_t major, minor, max_readahead, flags;
    uint16_t max_background, congestion_threshold;
    uint32_t max_write, time_gran;
    uint16_t max_pages, map_alignment;
    uint32_t flags2, unused[7];
};
struct entry_invalidation {
    uint64_t parent;
    uint32_t namelen, flags;
};
_Static_assert(sizeof(struct init_reply) == sizeof(struct fuse_init_out), "the kernel's layout");
_Static_assert(sizeof(struct entry_invalidation) == sizeof(struct fuse_notify_inval_entry_out),
               "the kernel's layout");

/*
 * A notification code for the remote end itself, never passed to the kernel: the home end is shutting down.
 */
enum { NOTIFY_GOODBYE = 1000 };

/*
 * The home end asks with NOTIFY_MARKER whether its invalidations have taken effect. A marker is not counted
 * as an invalidation, and its body is the u64 number of the last invalidation. The remote end first writes
 * all earlier invalidations to the kernel, and then sends OPCODE_APPLIED with that number as the node ID.
 */
enum { NOTIFY_MARKER = 100, OPCODE_APPLIED = 240 };

/* A file, as in the remote kernel's file handles. The ID is 0 for an unknown file. */
struct node_handle {
    uint32_t id, generation;
};

/*
 * NOTIFY_CHANGE reports a change by another process, for inotify (remote/change-events.h). The message counts
 * as an invalidation. Its body is a `struct change` that ends after the name.
 */
enum { NOTIFY_CHANGE = 101, CONTENT_EVENTS = IN_MODIFY | IN_ATTRIB | IN_CLOSE_WRITE };
struct change {
    uint32_t mask;      /* one inotify event or several CONTENT_EVENTS, and IN_ISDIR */
    uint32_t cookie;    /* equal for both halves of a rename */
    uint32_t is_former; /* the file no longer has the name */
    struct node_handle directory, file;
    char name[NAME_MAX + 1];
};

/*
 * Whether a reply can reveal that another process has taken or released a lock. Such a reply must not
 * overtake the invalidations of that process's earlier changes.
 */
static inline int is_lock_request(uint32_t opcode) {
    return opcode == FUSE_SETLK || opcode == FUSE_SETLKW || opcode == FUSE_GETLK;
}

/*
 * Whether the home end appends a fuse_attr_out for the request's inode to a successful reply. After these
 * operations, the attributes have changed or are about to be requested.
 */
static inline int has_trailing_attributes(uint32_t opcode) {
    switch (opcode) {
    case FUSE_OPEN:
    case FUSE_WRITE:
    case FUSE_CREATE:
    case FUSE_MKNOD:
    case FUSE_MKDIR:
    case FUSE_SYMLINK:
    case FUSE_LINK:
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_RENAME:
    case FUSE_RENAME2: return 1;
    default: return 0;
    }
}

/* Whether the kernel expects a reply to this opcode. */
static inline int expects_reply(uint32_t opcode) {
    return opcode != FUSE_FORGET && opcode != FUSE_BATCH_FORGET && opcode != FUSE_INTERRUPT &&
           opcode != OPCODE_APPLIED;
}
