/*
 * Configures addresses, routes and routing rules in the current network namespace. Replaces ip(8), which may
 * not be installed on a node.
 */
#pragma once
#include "sandbox/netproxy/common/protocol.h"

/*
 * Routing tables for local delivery. bind(2) accepts the addresses that LOCAL_TABLE, the kernel's own table,
 * contains, and ignores DELIVERY_TABLE.
 */
enum { LOCAL_TABLE = 255, DELIVERY_TABLE = 100 };

/* A route to add with add_route(). */
struct route {
    uint8_t family, prefix;  /* 4 or 6; prefix length of `to` */
    struct address to, from; /* `from`: preferred source address; family 0: the kernel chooses */
    int device;
    uint8_t local_table; /* a route for local delivery in this table; 0: an ordinary route */
};

/*
 * Brings the device up, first setting its MTU and queue length if `mtu` is positive. Like every function in
 * this file, returns false with errno on failure.
 */
bool bring_up_device(const char *name, int mtu);
/* Brings the device down, which deletes its routes, and removes its filters. */
bool reset_device(int device);
/* Assigns an address to the device with interface index `device`. */
bool add_address(int device, const struct address *address);
/* A new IPv4 route takes priority over the existing routes to the same network. */
bool add_route(const struct route *route);
bool delete_route(const struct route *route);

/*
 * Adds a routing rule, or deletes it if `add` is false. At `priority`, the rule looks up `table` for packets
 * that arrive on `device` (NULL: any) and have the firewall mark `mark` (0: any).
 */
bool change_rule(uint8_t family, bool add, uint32_t priority, uint8_t table, const char *device,
                 uint32_t mark);

/*
 * Adds a routing rule for the destination `to`. At `priority`, the rule looks up the main table for sources
 * in the network `from`/`from_prefix`. If `from` is NULL, the rule makes the destination unreachable instead.
 */
bool add_destination_rule(uint32_t priority, const struct address *to, const struct address *from,
                          uint8_t from_prefix);

/* Assigns the ID by which the current network namespace refers to another. Fails if the ID is in use. */
bool set_namespace_id(int namespace_fd, int32_t id);

/* Runs the BPF `program` on the device's outgoing packets of the Ethernet type `protocol`; see tc-bpf(8). */
bool add_egress_filter(int device, uint16_t protocol, int program);
