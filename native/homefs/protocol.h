/* What both ends say to each other: a hello, then the messages of the kernel's FUSE protocol as they are. */
#pragma once
#include <linux/fuse.h>
#include <stdint.h>

enum {
    MAX_DATA_BYTES = 1 << 20,
    MAX_MESSAGE_BYTES = MAX_DATA_BYTES + 8192,
};

/* The host's end begins, the home's answers with the same; with session 0 if another has taken its place.
 * `notices` is how many notifications the host's end has had, so that none is lost with a connection. */
struct hello {
    uint64_t magic, session, invalidation_count;
};

#define HELLO_MAGIC 0x326d6f6f72677268ULL

/* Sent again: the request may have been done. It is the kernel's own mark (FUSE_UNIQUE_RESEND). */
#define RESEND_BIT (1ULL << 63)

/* In the place of its PID a request that may change a file has that of the program which makes it: of the
 * first process of what has moved as one. Others have NO_PROGRAM, as has what krg itself does in a room. */
enum { NO_TREE = 0, UNKNOWN_TREE = INT32_MAX };

/* A kernel keeps no ACL of node 1, since it knows that before it agrees on ACLs, and would ask for one on
 * every way that begins there. So node 1 is an empty directory, and in it, by this name, is the home's /. */
#define HOME_ROOT_NAME "home"

/* In fuse_attr.flags, where the kernel looks at two others: the file has no extended attributes. */
#define ATTR_NO_XATTRS (1U << 30)

/* In fuse_open_out.open_flags, likewise: the home has too few descriptors to keep it open for all who read
 * it. */
#define OPEN_NOT_SHAREABLE (1U << 30)

/* linux/fuse.h of newer kernels. */
#define FUSE_DIRECT_IO_ALLOW_MMAP_ (1ULL << 36)
#define FUSE_HAS_RESEND_ (1ULL << 39)
enum { NOTIFY_RESEND = 7 };

/* Among the notifications, and not for the kernel: the home has ended the room. */
enum { NOTIFY_GOODBYE = 1000 };

/* The home adds to these answers, when they are no errors, the attributes (fuse_attr_out) of the node that
 * was asked about: they have changed, or are asked for next. */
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

/* Whether the kernel waits for an answer to it. */
static inline int expects_reply(uint32_t opcode) {
    return opcode != FUSE_FORGET && opcode != FUSE_BATCH_FORGET && opcode != FUSE_INTERRUPT;
}
