/*
 * Flows of krg-netproxy. A flow is one proxied connection of a guest (a process that runs away from its home
 * node). The home endpoint holds the real socket, and the remote endpoint holds a socket connected to the
 * guest. Both endpoints relay the bytes over one shared TLS link; see docs/design/network-proxy.md.
 */
#pragma once
#include "sandbox/netproxy/common/link.h"
#include "transport/streams/channel.h"

#include <stddef.h>

/* Callback for a watched descriptor. A pointer to this struct is stored in epoll's `data.ptr`. */
struct event_handler {
    void (*handle)(struct event_handler *self, uint32_t events);
};

/* The stream offset of the most recent urgent (MSG_OOB) byte. */
struct urgent_mark {
    bool is_set;
    uint64_t offset;
};

/* The state of the direction from a flow to its partner; see tcp-relay.h. */
struct pairing {
    bool is_announced;     /* home endpoint: MESSAGE_PAIRED was sent on the current link */
    bool has_bypass;       /* remote endpoint: MESSAGE_PAIRED has arrived */
    bool is_waiting;       /* reading has stopped until the partner's socket can take the data */
    uint64_t offset_shift; /* a byte's offset in the partner, minus its offset in this flow */
};

/* The fields of a guest's SYN or SYN-ACK; see struct packet in remote/packets.h. */
struct syn_fields {
    uint32_t sequence;
    uint16_t mss;
    int window_scale;
    bool has_sack;
};

struct flow {
    struct event_handler handler;
    uint32_t id;
    struct endpoints endpoints;
    bool is_initiator;           /* this endpoint requested the flow */
    bool is_answered;            /* the open request has been answered */
    int error;                   /* the answer: 0 or an errno */
    bool is_open_sent;           /* request or answer sent on the current link */
    bool is_resync_sent;         /* MESSAGE_RESYNC sent on the current link */
    bool is_aborted;             /* send RESET, then free the flow */
    long long reset_deadline_ms; /* time when a pending reset stops waiting for data delivery; 0: none */
    struct channel channel;
    struct event_handler connect_handler; /* handles completion of a non-blocking connect */
    int socket;     /* socket that is still connecting or awaiting the answer; else -1 */
    bool is_shared; /* other processes may hold the socket for a while */
    int watched_fd; /* if is_shared, a duplicate that epoll watches instead; else -1 */
    bool is_watched;
    bool resets_on_close;      /* home endpoint: see set_reset_on_close() */
    uint64_t drain_offset;     /* home endpoint: bytes that the reader had taken at the last shutdown check */
    uint32_t events;           /* current epoll event mask */
    bool is_eof_acked;         /* the other endpoint acknowledged our EOF */
    bool is_eof_ack_sent;      /* we acknowledged the other endpoint's EOF */
    bool has_delayed_ack;      /* an acknowledgment waits to be sent with outgoing data */
    unsigned char packet[128]; /* the guest's SYN (remote endpoint), or the name of a Unix service */
    size_t packet_size;
    uint32_t port_report; /* remote endpoint: latest_report() at the time of the SYN */
    bool has_keepalive;   /* remote endpoint: MESSAGE_KEEPALIVE has been sent */
    bool is_queued;
    uint32_t tree_pid; /* root PID of the guest's process tree while it migrates; else 0 */
    /*
     * No I/O is done on the socket. A flow is paused during a migration, because closing the socket that the
     * guest leaves behind must not end the connection that continues on the next node.
     */
    bool is_paused;
    bool has_canceled_departure;   /* this endpoint has sent MESSAGE_DEPARTURE_CANCELED, on any link */
    bool is_peer_read_closed;      /* the other endpoint sent MESSAGE_READ_CLOSED */
    bool is_unaccepted;            /* the migrating guest had not accepted the connection */
    struct ring unread;            /* home endpoint: data that the migrating guest had not read */
    struct urgent_mark urgent_out; /* read from the socket */
    struct urgent_mark urgent_in;  /* to be written to the socket */
    struct flow *partner;          /* has the other end of the connection; else NULL */
    struct pairing pairing;
    uint64_t bypassed_bytes;         /* reached the guest through the bypass or a direct connection */
    uint32_t direct_flow;            /* ID of the other flow of a direct connection; else 0 */
    struct syn_fields handshake;     /* only for a direct connection */
    struct endpoints real_endpoints; /* home endpoint: the socket's addresses, once read */
    const void *claim;               /* home endpoint: the claimed incoming socket; only compared */
    struct flow *next_queued, *older, *newer;
};

/*
 * When a guest leaves a node, all data that the guest has written and that the home endpoint has not yet
 * delivered is sent at once. A guest with more than this many such bytes on one connection cannot leave.
 */
enum { MAX_QUEUED_BYTES = 8 << 20 };

/* The TLS link to the other endpoint. */
extern struct link peer;

/*
 * `first_id` is odd in the home endpoint and even in the remote endpoint. The endpoints then allocate odd and
 * even flow IDs respectively, which never collide.
 */
void init_flows(int epoll_fd, uint32_t first_id);

/* Registers a function that runs before new requests or data of the local sockets are sent on the link. */
void set_output_hook(void (*hook)(void));

/* Creates a flow and schedules the open request to the other endpoint. Returns NULL if no flow ID is free. */
struct flow *initiate_flow(const struct endpoints *endpoints);
/*
 * Creates the flow that the other endpoint has requested. Returns NULL if `id` is invalid or already in use.
 */
struct flow *accept_flow(uint32_t id, const struct endpoints *endpoints);
/* Returns NULL if no flow has this ID. */
struct flow *find_flow(uint32_t id);

/* Returns the head of the list of all flows, or NULL. Follow `older` to iterate. */
struct flow *newest_flow(void);

/* Returns the flow with these local and remote addresses, or NULL. */
struct flow *find_flow_by_endpoints(const struct endpoints *endpoints);

/*
 * Answers the other endpoint's open request. On success (`error` is 0), the flow takes ownership of `fd` and
 * starts relaying; pass -1 to attach the socket later. On failure, `fd` is -1 and `error` is an errno.
 */
void answer_flow(struct flow *flow, int fd, int error);

/*
 * Starts relaying through `fd`, after the other endpoint has accepted our open request. Takes ownership of
 * `fd`.
 */
void start_flow(struct flow *flow, int fd);

/* Gives a socket to a flow that was answered without one. Other processes may still hold the socket. */
void attach_flow_socket(struct flow *flow, int fd);

/* Returns the flow's socket, even if the flow is not open yet, or -1. */
static inline int socket_of_flow(const struct flow *flow) {
    return flow->socket >= 0 ? flow->socket : flow->channel.io.fd;
}

/*
 * Chooses whether the last close of the flow's TCP socket resets the connection. The home endpoint enables
 * this until the guest's whole output is in the socket. If the endpoint exits or is killed earlier, the
 * reader then gets an error, and cannot mistake a truncated stream for a complete one.
 */
void set_reset_on_close(struct flow *flow, bool is_enabled);

/* Makes the event loop wait for the events that the flow's state calls for. */
void update_flow_watch(struct flow *flow);

/* Suspends or resumes all reads and writes on the flow's socket. */
void set_flow_paused(struct flow *flow, bool paused);

/* Tells the other endpoint that the guest stays. resync_flows() repeats the message until the next departure.
 */
void send_departure_canceled(struct flow *flow);

/*
 * Ends the flow without resetting the connection, because the socket has been handed over and stays in use
 * elsewhere.
 */
void detach_flow(struct flow *flow);

/* Ends the flow immediately and resets its connection. */
void abort_flow(struct flow *flow);
void abort_all_flows(void);

/* Queues the flow for send_scheduled_flows(), because the flow may have messages to send. */
void schedule_flow(struct flow *flow);

/* Handles a stream message: DATA, URGENT, ACK, RESYNC, EOF, READ_CLOSED or RESET. */
void handle_flow_message(enum message type, uint32_t id, struct reader *reader);

/*
 * Call after the link has reconnected. Reports each flow's receive offset and repeats the messages that may
 * have been lost.
 */
void resync_flows(void);

/* Queues all pending messages of the flow on the link, ignoring link_has_capacity(). */
void flush_flow(struct flow *flow);

/*
 * Schedules the delayed acknowledgments whose time has come. Returns the milliseconds until the next call is
 * needed, or -1 if no acknowledgment is waiting.
 */
int send_delayed_acks(void);

/*
 * Sends the pending messages of scheduled flows, round robin, while the link has capacity. Frees the flows
 * that have ended.
 */
void send_scheduled_flows(void);
