/*
 * Encodes the owner of a process as a timestamp, for a user's private view of the cluster-wide /proc. That
 * view is mounted in a user namespace in which no file can belong to another user. See
 * commands/preload/owners.c.
 */
#pragma once
#include <stdint.h>
#include <time.h>

enum { ENCODED_OWNER_NS = 999999937 }; /* marks a timestamp that holds an owner */

static inline struct timespec encode_owner(uint32_t uid, uint32_t gid) {
    return (struct timespec){.tv_sec = (time_t)((uint64_t)uid << 32 | gid), .tv_nsec = ENCODED_OWNER_NS};
}

/* Leaves `uid` and `gid` unchanged for an ordinary timestamp. */
static inline void decode_owner(struct timespec time, uint32_t *uid, uint32_t *gid) {
    if (time.tv_nsec != ENCODED_OWNER_NS) return;
    *uid = (uint32_t)((uint64_t)time.tv_sec >> 32);
    *gid = (uint32_t)time.tv_sec;
}
