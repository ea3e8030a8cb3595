/*
 * The Unix sockets that connect a migrated process tree (the guest) to processes on its home node. The shim
 * holds the other end of each socket and relays the data.
 */
#pragma once
#include "guests/shim/channel-ends.h"

/*
 * Creates a socket pair, assigns one end to `channel`, and returns the guest's end. Returns -1 after calling
 * fail().
 */
int make_socket(struct channel *channel, const char *sandbox_holder);

/*
 * Applies the file status flags and socket options from the START frame to the guest's ends. Call before
 * sending the restore request to CRIU.
 */
void apply_socket_options(const struct ends *ends, const struct plan *plan);
