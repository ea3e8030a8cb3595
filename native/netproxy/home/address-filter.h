/*
 * Destination filter of krg-netproxy's home endpoint, enabled for an untrusted node (a node on which anybody
 * may be root). Guests (migrated processes) on such a node must not reach services that listen only locally
 * and therefore trust every client. Connections that a guest opened before it migrated are not affected.
 */
#pragma once
#include "netproxy/protocol.h"

#include <stdbool.h>

void enable_address_filter(void);
bool is_address_filter_enabled(void);

/*
 * Returns true if the filter is enabled and `remote` is a loopback, unspecified or link-local address. DNS
 * (port 53) is always allowed.
 */
bool is_address_blocked(const struct address *remote);
