/*
 * Passes the descriptors that own file locks between krg's processes on the home node during a migration, for
 * example from one krg-homefs file server to the next. A lock stays held while any copy of its descriptor is
 * open, so the lock is never released in between.
 */
#pragma once
#include <fcntl.h>
#include <stdint.h>

enum lock_kind {
    LOCK_KIND_RANGE,
    LOCK_KIND_FLOCK,   /* flock(2) */
    LOCK_KIND_SANDBOX, /* Held by a krg-homefs server on behalf of all processes that the server serves. */
    /*
     * A process's POSIX locks on one file (fcntl(2)), which cannot be shared through a descriptor. The
     * descriptor is instead a socket to krg-locks (guests/deputy/locks.c), which holds the locks and changes
     * them on request. krg-locks releases the locks when the last copy of the socket is closed.
     */
    LOCK_KIND_PROCESS,
    /* No lock, but a description whose offset the tree `pid` shares with the home node. `id` is the channel.
     */
    LOCK_KIND_SHARED_FILE,
};

/*
 * The message that describes a lock, in both directions. Without an attached descriptor, the message requests
 * a copy of lock `id` or acknowledges a received copy.
 */
struct lock_copy {
    uint32_t id;   /* the lock's ID in the process that holds the lock */
    uint32_t pid;  /* cluster-wide PID of the process that will take the lock */
    uint32_t kind; /* enum lock_kind */
    uint32_t reserved;
    uint64_t dev, ino; /* the locked file, for LOCK_KIND_PROCESS */
};

/* A request to krg-locks. The reply uses the same structure. */
struct lock_request {
    uint32_t serial;
    int32_t command; /* F_SETLK, F_GETLK, or 0 to list the locks */
    int32_t error;   /* in the reply: an errno, or 0 */
    struct flock range;
};

/* The reply to a request with command 0. `text` lists the locks in the format of /proc/PID/fdinfo. */
struct lock_list {
    struct lock_request call;
    char text[8192];
};

/*
 * To learn the ID of an open file's lock on homefs (the FUSE mount of the home node's files), call
 * F_OFD_GETLK for the byte at this offset, which no program locks. The server returns the ID in l_start.
 */
#define LOCK_ID_PROBE_OFFSET (INT64_MAX - 0x6b7267)

/*
 * Sends one message with the descriptor `fd`, or without a descriptor if `fd` is -1. Waits at most one
 * second. Returns 0, or -1 with errno.
 */
int send_lock_copy(int socket, const struct lock_copy *copy, int fd);
/*
 * Receives one message, and sets `*fd` to the attached descriptor or -1. Waits at most one second. Returns 0,
 * or -1 with errno.
 */
int receive_lock_copy(int socket, struct lock_copy *copy, int *fd);

/*
 * Asks krg-homefs for a copy of lock `copy->id`, and fills in the lock's kind. `*fd` is -1 if the lock has
 * been released. Returns 0, or -1 with errno.
 */
int request_lock_copy(int homefs_fd, struct lock_copy *copy, int *fd);
