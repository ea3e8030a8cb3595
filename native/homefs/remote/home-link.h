/*
 * Connection from `krg-homefs remote` to the file server on the home node. Reconnects whenever the connection
 * breaks, and resends the unanswered FUSE requests.
 */
#pragma once
#include <stdbool.h>

/*
 * Sets the home's numeric IP address, the port and the TLS pre-shared key. Call before supervise_worker().
 * Returns false with the reason in failure().
 */
bool init_home_link(const char *host, long port, const unsigned char *token);

/*
 * Starts the connection thread; call in each worker process. `is_restart` means that the previous worker was
 * killed.
 */
void start_home_link(bool is_restart);
