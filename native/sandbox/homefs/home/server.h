/*
 * Network side of the homefs file server on the home node. Accepts TLS connections from `krg-homefs remote`,
 * which reconnects after every break, and runs the threads that execute its FUSE requests.
 */
#pragma once
#include "transport/connections/transport.h"

/*
 * Registers the server with krg-dispatch. Requires root, and `settings` must stay valid. Returns false with
 * the reason in failure().
 */
bool open_listener(const Transport *settings);

/* Starts the threads that accept connections and execute requests. */
void start_serving(void);

/* Blocks until `krg-homefs remote` has connected to this worker at least once. */
void await_first_client(void);

/*
 * Tells `krg-homefs remote` that the server is exiting (NOTIFY_GOODBYE), and exits when that end disconnects,
 * or after one second.
 */
_Noreturn void shut_down_server(void);

int listener_descriptor(void);
