/*
 * The protocol on the barrier socket of a homefs file server (sandbox/homefs/home/barrier.h). A client sends
 * an empty FRAME_BARRIER, and the server returns the frame when the barrier has passed. A client has at most
 * one request outstanding.
 *
 * If the client accepts descriptors, the first reply carries a descriptor that poll(2) reports as readable
 * while a barrier is needed.
 */
#pragma once
#include "base/agent/frames.h"

#include <poll.h>
#include <stdbool.h>

static const unsigned char BARRIER_FRAME[] = {1, 0, 0, 0, FRAME_BARRIER};

/*
 * Whether the remote node's cache may lack a change that was made before this call. `indicator` is the
 * descriptor of the first reply: an epoll set of the fanotify groups and of an eventfd, which the server sets
 * before it reads events. A single scan of the set could miss a change that moves from the group to the
 * eventfd during the scan, so the descriptor is polled twice.
 */
static inline bool is_barrier_needed(int indicator) {
    struct pollfd entries[] = {{.fd = indicator, .events = POLLIN}, {.fd = indicator, .events = POLLIN}};
    return indicator < 0 || poll(entries, 2, 0) != 0;
}
