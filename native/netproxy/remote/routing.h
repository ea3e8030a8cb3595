/* Addresses, routes and rules of the present network namespace, as ip(8) sets them, which a node may lack. */
#pragma once
#include "netproxy/protocol.h"

/* How a route is found, and where it leads. */
struct route {
    uint8_t family, prefix;  /* 4 or 6; bits of `to` */
    struct address to, from; /* `from`: what programs have as their address by it; family 0: what fits */
    int device;
    bool is_local; /* whatever comes by it is this namespace's own */
};

/* Each returns false with errno. */
bool bring_up_device(const char *name, int mtu);
bool add_address(int device, const struct address *address);
bool add_route(const struct route *route);

/* The local table is asked, at this priority, for what comes in by that device (NULL: by any) or has that
 * mark (0: has any). Without `adds` it is not any more. */
bool change_rule(uint8_t family, bool add, uint32_t priority, const char *device, uint32_t mark);
