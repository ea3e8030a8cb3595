/*
 * Configures addresses, routes and routing rules in the current network namespace. Replaces ip(8), which may
 * not be installed on a node.
 */
#pragma once
#include "netproxy/protocol.h"

/* A route to add with add_route(). */
struct route {
    uint8_t family, prefix;  /* 4 or 6; prefix length of `to` */
    struct address to, from; /* `from`: preferred source address; family 0: the kernel chooses */
    int device;
    bool is_local; /* deliver matching packets locally (local table) */
};

/*
 * Brings the device up, first setting its MTU and queue length if `mtu` is positive. Like every function in
 * this file, returns false with errno on failure.
 */
bool bring_up_device(const char *name, int mtu);
/* Assigns an address to the device with interface index `device`. */
bool add_address(int device, const struct address *address);
bool add_route(const struct route *route);

/*
 * Adds a routing rule, or deletes it if `add` is false. At `priority`, the rule looks up the local table for
 * packets that arrive on `device` (NULL: any) and have the firewall mark `mark` (0: any).
 */
bool change_rule(uint8_t family, bool add, uint32_t priority, const char *device, uint32_t mark);
