/*
 * Network side of the homefs file server on the home node. Accepts TLS connections from `krg-homefs remote`,
 * which reconnects after every break, and runs the threads that execute its FUSE requests.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Listens on a numeric address (NULL: any IPv4 address). `token` is the TLS pre-shared key that a client must
 * know. Returns false with the reason in failure().
 */
bool open_listener(const char *address, long port, const unsigned char *token);

/* Returns the TCP port to which the listener is bound. */
uint16_t listener_port(void);

/* Starts the threads that accept connections and execute requests. */
void start_serving(void);

/*
 * Tells `krg-homefs remote` that the server is exiting (NOTIFY_GOODBYE), and exits when that end disconnects,
 * or after one second.
 */
_Noreturn void shut_down_server(void);

int listener_descriptor(void);
