/* The two network namespaces of a host's end: programs live in one, in the other are the far ends of their
 * connections, since one network cannot have both ends of a connection with itself. What is sent in either
 * comes out of its TUN. */
#pragma once
#include "netproxy/flows.h"

struct network {
    struct event_handler handler;
    unsigned last_iteration; /* of the loop, when something came last */
    int tun;
    int loopback; /* by which comes what is from or to ::1 */
};

/* As root, in the namespace, which is set up. `addresses` are the home's. False after fail(). */
bool open_network(struct network *network, char *const *addresses, size_t count);

/* Has a packet, behind its TUN header, come in there. */
void inject_packet(const struct network *network, unsigned char *packet, size_t size);

/* Starts a process that does nothing but live in this namespace, for others to follow it there. Returns its
 * PID, or -1 with errno. */
int start_namespace_holder(void);
