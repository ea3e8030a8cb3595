/*
 * Orders a guest's output, exit and file changes after the guest's port changes. Before krg-shim or
 * krg-homefs passes such an event to the home node, it waits until krg-netproxy has bound or released the
 * ports there. A program that reads "listening on port 8000" can therefore connect. The other side is
 * sandbox/netproxy/remote/port-barrier.c.
 */
#pragma once
#include "sandbox/common/socket-counts.h"

#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>

/* The abstract address of krg-netproxy's datagram socket, in the sandbox's network namespace. */
#define PORT_BARRIER_NAME "\0krg-netproxy-ports"
#define PORT_BARRIER_ADDRESS ((struct sockaddr_un){.sun_family = AF_UNIX, .sun_path = PORT_BARRIER_NAME})
enum { PORT_BARRIER_ADDRESS_BYTES = offsetof(struct sockaddr_un, sun_path) + sizeof PORT_BARRIER_NAME - 1 };

/*
 * PORT_BARRIER_TIMEOUT_MS: the longest wait. The event proceeds afterwards, because a lost network must not
 * also stop the streams and files.
 * PORT_LEASE_MS: how long a caller may rely on `idle_udp_count`.
 */
enum { PORT_BARRIER_TIMEOUT_MS = 5000, PORT_LEASE_MS = 1000 };

/* A request, or a message from krg-netproxy. */
struct port_barrier_message {
    uint32_t sequence; /* chosen by the caller and repeated in the reply; 0: revokes the lease */
    /*
     * A lease, or -1. The guests have no port, and the sandbox has this many UDP sockets, which are port
     * reservations. The caller needs no request while the sandbox has no other TCP or UDP socket.
     */
    int32_t idle_udp_count;
    uint32_t is_refresh; /* the request is from start_port_refresh() */
};

/* A zeroed struct is a barrier that never waits. */
struct port_barrier {
    bool is_open;
    int socket;
    struct socket_counters counters;
    uint32_t sequence;
    bool is_pending; /* the last request has no reply yet */
    long long requested_ms;
    int32_t idle_udp_count;
};

enum { PORT_BARRIER_DESCRIPTORS = 3 };

/* Opens the barrier of the current network namespace. Returns false with errno. */
bool open_port_barrier(struct port_barrier *barrier);

/*
 * Opens the barrier of the sandbox with this holder (sandbox/common/sandbox.h), unless the sandbox shares the
 * node's network. Call as root. Returns false after fail().
 */
bool open_sandbox_port_barrier(struct port_barrier *barrier, const char *holder);

/* Stores the barrier's PORT_BARRIER_DESCRIPTORS descriptors, or -1 for each, and returns their number. */
size_t list_port_barrier_descriptors(const struct port_barrier *barrier, int *fds);

/* Blocks until the home node reflects all earlier changes of the sandbox's ports. */
void await_port_barrier(struct port_barrier *barrier);

/*
 * Requests that the sandbox's port reservations be updated, so that a new program can bind a port that was
 * closed at home before the program started. Does not wait.
 */
void start_port_refresh(struct port_barrier *barrier);

/* Blocks until the last request, if any, has been answered. */
void await_port_reply(struct port_barrier *barrier);
