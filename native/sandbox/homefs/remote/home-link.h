/*
 * Connection from `krg-homefs remote` to the file server on the home node. Reconnects whenever the connection
 * breaks, and resends the unanswered FUSE requests.
 */
#pragma once
#include "base/agent/frames.h"
#include "transport/connections/transport.h"

/*
 * Call before supervise_worker(). `settings` must stay valid. Returns false with the reason in failure().
 */
bool init_home_link(const Transport *settings);

/* Handles a REDIRECT frame: later connections go to the home node's new address. */
void redirect_home_link(const struct frame *frame);

/*
 * Starts the connection thread; call in each worker process. `is_restart` means that the previous worker was
 * killed.
 */
void start_home_link(bool is_restart);
