/*
 * Wire protocol between the two endpoints of krg-netproxy. The home endpoint owns the real sockets on the
 * home node, and the remote endpoint runs beside the guests (migrated processes). Most messages concern a
 * flow, which is one proxied connection of a guest. Every message about a flow can safely be repeated after
 * the link reconnects.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

/* The service name from which the endpoint ID is derived (transport/connections/transport.h). */
#define NETPROXY_SERVICE "netproxy"

/*
 * Message types. Each message starts with a u32 length of the rest, a u8 type and a u32 flow ID (0: no flow).
 * A "home:" or "remote:" prefix below names the sender; other messages go in both directions.
 */
enum message {
    MESSAGE_HELLO = 1,   /* u64 session ID; the first message on each link */
    MESSAGE_CONNECT,     /* remote: struct endpoints, optional service name; a guest connects */
    MESSAGE_ACCEPTED,    /* home: struct endpoints; a client connects to a guest */
    MESSAGE_OPENED,      /* i32 result of CONNECT or ACCEPTED: 0 or an errno */
    MESSAGE_RESYNC,      /* u64 bytes received; resumes a flow on a new link */
    MESSAGE_DATA,        /* u64 offset, data */
    MESSAGE_ACK,         /* u64 offset up to which data was written to the socket */
    MESSAGE_EOF,         /* u64 offset at which the stream ends */
    MESSAGE_READ_CLOSED, /* the reader has closed; stop sending */
    MESSAGE_RESET,       /* the flow no longer exists */
    /*
     * An array of struct port. remote: all ports of the guests. home: the ports that it has bound for them.
     * The flow ID is a sequence number, which the home endpoint's reply repeats.
     */
    MESSAGE_PORTS,
    MESSAGE_DATAGRAM,    /* struct endpoints, UDP payload */
    MESSAGE_UNREACHABLE, /* home: i32 errno, struct endpoints of an undeliverable datagram */
    /*
     * remote: u64 offset, then data that a departing guest has not read and that the original sender will not
     * retransmit.
     */
    MESSAGE_UNREAD,
    /*
     * struct departure. remote: the guest is leaving the node. home: confirms that all of the flow's data has
     * arrived.
     */
    MESSAGE_DEPARTURE,
    MESSAGE_DEPARTURE_CANCELED, /* the guest stays on the node after all */
    /* struct departure, struct port. remote: pause forwarding on this port. home: confirms. */
    MESSAGE_PORT_DEPARTURE,
    MESSAGE_SERVICES, /* remote: requests the Unix services. home: their NUL-terminated names. */
    MESSAGE_LOG,      /* remote: a guest's syslog message. home: acknowledges one message. */
    /* struct endpoints, whose local port is the ping identifier, then an ICMP echo request or reply. */
    MESSAGE_ECHO,
    /*
     * remote: requests the ports that other processes use on the home node. home: u32 UID, u32 index of the
     * first port in this message, u32 total count, then an array of struct port.
     */
    MESSAGE_USED_PORTS,
    MESSAGE_ECHO_ERROR, /* home: i32 errno, then the payload of the failed MESSAGE_ECHO */
    /*
     * home: has taken over the ports of an arriving process tree. remote: repeats the flow ID, a sequence
     * number, to confirm that every later MESSAGE_PORTS reflects the tree's sockets.
     */
    MESSAGE_PORTS_ADOPTED,
    MESSAGE_URGENT, /* u64 offset of an urgent byte; precedes the byte's MESSAGE_DATA */
    /*
     * home: u32 ID of the flow that has the other end of this flow's connection, u64 difference between a
     * byte's offset in that flow and in this flow. See tcp-relay.h.
     */
    MESSAGE_PAIRED,
    MESSAGE_ADDRESSES, /* home: an array of struct home_address */
    /*
     * remote: a program is about to start. home: repeats the flow ID, a sequence number, after sending any
     * change of MESSAGE_USED_PORTS.
     */
    MESSAGE_REFRESH_USED_PORTS,
    MESSAGE_KEEPALIVE, /* remote: the guest's socket uses keepalive; u64 idle time in seconds */
    MESSAGE_ROUTES,    /* home: an array of struct home_route, which replaces the previous array */
    /* home: an array of struct unbound_port. Precedes the reply to MESSAGE_PORTS, and has its flow ID. */
    MESSAGE_UNBOUND_PORTS,
};

enum { MESSAGE_HEADER_BYTES = 9, MAX_MESSAGE_BYTES = 1 << 17 };

/* Limits for MESSAGE_USED_PORTS: ports per message, and ports in total. */
enum { PORTS_PER_MESSAGE = 4096, MAX_USED_PORTS = 4 * PORTS_PER_MESSAGE };

/* Limits for syslog forwarding: the size of one message, and the number of unacknowledged messages. */
enum { MAX_LOG_BYTES = 1 << 16, MAX_LOG_MESSAGES = 64 };

/* The start of EPHEMERAL_PORT_RANGE in remote/namespace.c. */
enum { FIRST_EPHEMERAL_PORT = 61000 };

enum { FAMILY_UNIX = 1 };

/* A socket address in wire format. */
struct address {
    uint8_t family; /* 4, 6 or FAMILY_UNIX (see service_address()) */
    uint8_t padding;
    uint16_t port; /* network byte order */
    uint8_t bytes[16];
};

/* An IP address of the home node. */
struct home_address {
    struct address address;
    uint16_t is_broadcast;
};

/* The source address that the home node chooses for an IPv4 network. Addresses are in network byte order. */
struct home_route {
    uint32_t network, prefix_length, source;
};

enum { MAX_HOME_ADDRESSES = 256, MAX_HOME_ROUTES = 512 };

/* The two addresses of a connection or datagram. `local` is the guest's side. */
struct endpoints {
    struct address local, remote;
};

/*
 * Builds the pseudo-address of one side of a connection to a Unix socket service in /run.
 *
 * In a local address, `number` is the inode of the remote endpoint's socket. In a remote address, `number` is
 * the inode that the connection had on the previous node, and `tree_pid` is the root PID of the process tree
 * that brought the connection along. In the remote address of a new connection, both are 0.
 */
static inline struct address service_address(uint32_t tree_pid, uint32_t number) {
    struct address address = {.family = FAMILY_UNIX};
    memcpy(address.bytes, &tree_pid, sizeof tree_pid);
    memcpy(address.bytes + sizeof tree_pid, &number, sizeof number);
    return address;
}

static inline uint32_t service_inode(const struct endpoints *endpoints) {
    uint32_t number = 0;
    if (endpoints->local.family == FAMILY_UNIX)
        memcpy(&number, endpoints->local.bytes + sizeof number, sizeof number);
    return number;
}

/* A listening TCP port or a bound UDP port. */
struct port {
    struct address address;
    uint8_t protocol;
    uint8_t ipv6_only; /* IPV6_V6ONLY; not a bool, because the peer may send any value */
};

/* A guest's port that the home endpoint could not bind. See home/port-conflicts.h. */
struct unbound_port {
    struct port port;
    uint16_t is_lost; /* the conflict is not transient, so the guest's socket must be aborted */
};

/* Announces that the guest that owns a flow or port is migrating to another node. */
struct departure {
    uint64_t sent;          /* total bytes that the guest wrote on this node */
    uint32_t tree_pid;      /* root PID of the guest's process tree; for a port, 0 cancels */
    uint32_t is_unaccepted; /* the guest has not accepted the connection yet */
};

static inline bool is_same_address(const struct address *left, const struct address *right) {
    return left->family == right->family && left->port == right->port &&
           memcmp(left->bytes, right->bytes, left->family == 4 ? 4 : 16) == 0;
}

static inline bool is_same_port(const struct port *left, const struct port *right) {
    return left->protocol == right->protocol && is_same_address(&left->address, &right->address);
}

static inline bool are_same_endpoints(const struct endpoints *left, const struct endpoints *right) {
    return is_same_address(&left->local, &right->local) && is_same_address(&left->remote, &right->remote);
}
