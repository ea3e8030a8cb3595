/* Unix sockets that lead outside the body: what it had set them to, and who it sees at the other end. */
#pragma once
#include "shim/channel-ends.h"

/* Makes the two ends of a socket: `channel` gets one, the body's is returned. -1 after fail(). */
int make_socket(struct channel *channel, const char *sandbox_pid);

/* Gives the body's ends, which CRIU has not been told to use yet, the flags and options that START names. */
void apply_socket_options(const struct ends *ends, const struct plan *plan);
