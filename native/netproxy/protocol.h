/* What both ends say to each other: messages about flows, each a connection of a program's. Whatever is said
 * of a flow can be said again over a new link. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

/* A message has u32 length of what follows, u8 type and u32 flow (0: none) before it. */
enum message {
    MESSAGE_HELLO = 1,   /* u64 session: the first over each link, both ways */
    MESSAGE_CONNECT,     /* host: struct ends; the program wants to be connected */
    MESSAGE_ACCEPTED,    /* home: struct ends; somebody wants to be connected with the program */
    MESSAGE_OPENED,      /* i32: 0, or why not (errno) */
    MESSAGE_RESYNC,      /* u64 bytes received: an old flow over a new link */
    MESSAGE_DATA,        /* u64 offset, bytes */
    MESSAGE_ACK,         /* u64 offset up to which all was written */
    MESSAGE_EOF,         /* u64 offset behind which nothing comes */
    MESSAGE_READ_CLOSED, /* nobody reads any more */
    MESSAGE_RESET,       /* there is no such flow any more */
    MESSAGE_PORTS, /* host: struct port each, all on which programs hear; home: those of them that it holds */
    MESSAGE_DATAGRAM,    /* struct ends, bytes */
    MESSAGE_UNREACHABLE, /* home: i32 errno, struct ends of a datagram */
    MESSAGE_UNREAD, /* host: u64 offset, bytes that the program has not read and that nobody will send again
                     */
    MESSAGE_DEPARTURE, /* host: struct parted, the program leaves; home: it has all that there was to say */
    MESSAGE_DEPARTURE_CANCELED, /* both ways: the program has not left */
    MESSAGE_PORT_DEPARTURE,     /* both ways: struct parted, struct port, which takes nobody any more */
    MESSAGE_SERVICES,           /* host: which are there? home: their names, each with its NUL */
    MESSAGE_LOG,  /* host: what a program has written to the system's log; home: one is written there */
    MESSAGE_ECHO, /* both ways: struct ends, whose ports are the number of who asks, and an ICMP message */
    MESSAGE_USED_PORTS, /* host: which ports are taken? home: u32 user, u32 how many were said before, u32 of
                      all, struct port each, on which others hear */
    MESSAGE_ECHO_ERROR, /* home: i32 errno, what was asked (MESSAGE_ECHO) */
};

enum { MESSAGE_HEADER_BYTES = 9, MAX_MESSAGE_BYTES = 1 << 17 };

/* Taken ports: of one message, and at most. */
enum { PORTS_PER_MESSAGE = 4096, MAX_USED_PORTS = 4 * PORTS_PER_MESSAGE };

/* Of the system's log: of one message, and how many the home may not have answered yet. */
enum { MAX_LOG_BYTES = 1 << 16, MAX_LOG_MESSAGES = 64 };

enum { FAMILY_UNIX = 1 };

/* The place of a socket. */
struct address {
    uint8_t family; /* 4 or 6; FAMILY_UNIX: service_place() */
    uint8_t padding;
    uint16_t port; /* in the order of the network */
    uint8_t bytes[16];
};

/* As the program sees them. */
struct endpoints {
    struct address local, remote;
};

/* An end of a connection with a service in /run. Local, `number` is the inode of the host's socket. Remote,
 * it is that of the last host's, from where this `unit` has brought the connection; both 0: it is new. */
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

/* Where a program hears. */
struct port {
    struct address address;
    uint8_t protocol;
    bool ipv6_only; /* IPV6_V6ONLY */
};

/* A program that is on its way to another host. */
struct departure {
    uint64_t sent;          /* bytes that it has written here */
    uint32_t tree_pid;      /* the PID of its unit; 0 of a port: it does not leave after all */
    uint32_t is_unaccepted; /* it has not accepted the connection yet */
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
