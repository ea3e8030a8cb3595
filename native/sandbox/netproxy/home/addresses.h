/* Reports the home node's IP addresses to the remote endpoint of krg-netproxy. Guests can bind only these. */
#pragma once
#include <stdbool.h>

/* Call before the allowlist is installed. Returns false after fail(). */
bool init_addresses(void);

/* Sends MESSAGE_ADDRESSES and MESSAGE_ROUTES if they have changed, or in any case for a new link. */
void send_addresses(bool is_new_link);
