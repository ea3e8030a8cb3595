/*
 * The mounter: the process of `krg-homefs remote` that gives each of the home's file systems a FUSE
 * connection, and thus a device number, of its own. A file system is mounted when a process first looks up
 * its mount point. docs/design/homefs.md describes the steps.
 */
#pragma once
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/remote/sandbox-config.h"

/* Connection 0 serves the home's root file system. */
enum { MAX_CONNECTIONS = 1024 };

enum mounter_message_type {
    MOUNTER_MOUNT,      /* to the mounter, which returns the message with `error` */
    MOUNTER_RELEASE,    /* to the mounter: the kernel has forgotten the stub `entry.nodeid` */
    MOUNTER_CONNECTION, /* from the mounter, with the /dev/fuse descriptor of the new `connection` */
};

struct mounter_message {
    uint32_t type;
    uint32_t connection; /* for MOUNTER_MOUNT, the connection that contains the mount point */
    int64_t error;       /* 0 or -errno */
    uint64_t unique;     /* of the kernel's lookup request, which waits for the mount */
    uint64_t directory;  /* the node ID of the mount point's parent */
    uint64_t directory_generation;
    uint64_t device, attributes; /* see struct mount_entry */
    struct fuse_entry_out entry; /* of the stub */
};

/* The descriptors from which the mounter starts. */
struct mounter_setup {
    int holder;    /* socket: brings the sandbox's root mount, and takes each connection's abort file */
    int proc;      /* this node's /proc */
    int fuse_root; /* a detached mount of connection 0 */
};

/* Runs the mounter until the FUSE client exits. Call as root, in the sandbox's mount namespace. */
_Noreturn void run_mounter(const struct sandbox_config *sandbox, struct mounter_setup setup);

/* A FUSE file system. `read_ahead` and `abort` are -1 if the kernel does not offer those files. */
struct fuse_mount {
    int mount;      /* detached; -1 with errno on failure */
    int read_ahead; /* for raise_read_ahead() */
    int abort;      /* a write to this file aborts the connection */
};

/* Creates the file system for an open /dev/fuse. `sys` is this node's /sys. Call as root. */
struct fuse_mount create_fuse_mount(const struct sandbox_config *sandbox, int device, int sys);

/*
 * Raises the read-ahead, because the default of 128 KiB gives less than half the throughput. Call once the
 * kernel has negotiated with the home. Closes the descriptor.
 */
void raise_read_ahead(int read_ahead);
