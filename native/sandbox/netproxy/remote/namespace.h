/*
 * The two network namespaces of krg-netproxy's remote endpoint. Guests (migrated processes) run in one
 * namespace. The other holds the peer sockets, which impersonate the far ends of the guests' connections. Two
 * namespaces are needed because one cannot hold both ends of such a connection. Every packet that a guest or
 * a peer socket sends comes out of the TUN device of the sender's namespace, except as in local-delivery.h.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

struct network {
    struct event_handler handler;
    unsigned last_iteration; /* event loop iteration in which a packet last arrived */
    int tun;
    int loopback; /* raw socket for injecting packets from or to ::1 */
};

/*
 * Configures the current network namespace for the guests and opens its TUN device. Call as root. `addresses`
 * are the home node's IP addresses. Returns false on error, with the reason in failure().
 */
bool open_guest_network(struct network *network, char *const *addresses, size_t count);

/* Starts the helper of addresses.h. Call after open_guest_network(). Returns false after fail(). */
bool follow_home_addresses(void);

/*
 * Creates, enters and configures the namespace of the peer sockets, which can bind any address. Call in the
 * guests' namespace. Sets `*has_direct_path` if the kernel supports direct connections between guests.
 * Returns false after fail().
 */
bool open_peer_network(struct network *network, bool *has_direct_path);

/* Delivers a packet to the namespace. `packet` starts with the TUN header, which `size` includes. */
void inject_packet(const struct network *network, unsigned char *packet, size_t size);

/*
 * Starts an idle process in the current network namespace, so that other processes can join the namespace
 * through its PID. Returns the PID, or -1 with errno.
 */
int start_namespace_holder(void);
