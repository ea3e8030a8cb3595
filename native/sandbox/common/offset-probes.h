/*
 * The requests with which krg-offsets (guests/shim/offset-keeper.h) asks the file server
 * (sandbox/homefs/home/shared-files.h) about a shared file: a regular file whose open file description, and
 * thus offset, stays on the home node.
 *
 * A request is an F_OFD_GETLK on the guest's description, because FUSE refuses an ioctl(2) from any process
 * but the user's. The range starts at the request's argument, and ends at the request's code, where no
 * program locks. The reply is a lock with the same end. Its start is the result, and F_WRLCK sets the
 * result's flag.
 */
#pragma once
#include <stdint.h>

#define FIRST_OFFSET_PROBE (INT64_MAX - 0x6b7300)

/* Added to a result that can be negative. */
#define OFFSET_SHIFT_BIAS (INT64_C(1) << 62)

enum offset_probe {
    /*
     * Connects the handle to the description that the agent has passed to the server. The argument comes from
     * shared_file_id(). Returns the offset; the flag means O_APPEND.
     */
    PROBE_BIND,
    /*
     * Begins an exchange. Returns where the guest's last transfer ended; the flag means that another process
     * has moved the offset. The argument is 1 if the guest is frozen or has exited.
     */
    PROBE_BEGIN,
    /*
     * The argument is the guest's offset, read after PROBE_BEGIN. The server repeats the guest's seek, if
     * there was one. Returns the distance by which the caller must move the guest's offset, with the bias.
     */
    PROBE_EXCHANGE,
    PROBE_MOVED,  /* the caller has moved the guest's offset */
    PROBE_UNBIND, /* the server closes the home's description */
    PROBE_COUNT
};

/* Identifies a shared file by the PID of the tree's root and the ID of the file's channel. */
static inline int64_t shared_file_id(uint32_t tree_pid, uint32_t channel) {
    return (int64_t)tree_pid << 16 | channel;
}

/* Returns the probe whose range ends at `end`, or PROBE_COUNT for an ordinary lock request. */
static inline enum offset_probe probe_ending_at(uint64_t end) {
    return end - FIRST_OFFSET_PROBE < PROBE_COUNT ? (enum offset_probe)(end - FIRST_OFFSET_PROBE)
                                                  : PROBE_COUNT;
}
