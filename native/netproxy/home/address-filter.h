/* Where programs do not come that run on a host at which anybody may be root: to what listens here for this
 * machine alone, and trusts whoever reaches it. Connections that they had when they left stay. */
#pragma once
#include "netproxy/protocol.h"

#include <stdbool.h>

void enable_address_filter(void);
bool is_address_filter_enabled(void);

/* Names are looked up all the same. */
bool is_address_blocked(const struct address *remote);
