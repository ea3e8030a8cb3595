/*
 * Exchanges frames with the agent (krgd) on a Node.js IPC channel, the only channel on which the agent can
 * receive descriptors. The channel carries lines of JSON, so a frame travels as a string: its type and its
 * payload in hexadecimal. The other end is agent/platform/native/ipc-frames.ts. Both functions exit if the
 * agent has exited.
 */
#pragma once
#include "base/agent/control.h"

/*
 * Sends a frame with the payload `message`, which may be NULL, and a copy of the socket `fd` unless that is
 * -1. Send the next socket only after the agent has acknowledged this socket.
 */
void send_ipc_frame(int channel, enum frame_type type, const void *message, int fd);

/*
 * Reads once from the agent, and calls `handle` for each frame. Returns whether any line has arrived, which
 * counts as the acknowledgment of the last socket.
 */
bool receive_ipc_frames(int channel, frame_handler *handle, void *context);
