/* The flows of one end: what its sockets give and take, and what the other end must hear of them. */
#pragma once
#include "netproxy/link.h"
#include "streams/channel.h"

#include <stddef.h>

/* Who waits for a descriptor; epoll(7) gives it back. */
struct event_handler {
    void (*handle)(struct event_handler *self, uint32_t events);
};

struct flow {
    struct event_handler handler;
    uint32_t id;
    struct endpoints endpoints;
    bool is_initiator; /* by this end */
    bool is_answered;  /* by who was asked */
    int error;         /* the answer */
    bool is_open_sent; /* question or answer, over the present link */
    bool is_aborted;   /* to be told; then it is forgotten */
    long long
        reset_deadline_ms; /* until then its socket may deliver what it has, and is reset; 0: it is not */
    struct channel channel;
    struct event_handler connect_handler; /* of who connects it */
    int socket;     /* that is not open yet: it connects, or waits for the answer; else -1 */
    bool is_shared; /* others may have it open, too, for a while */
    int watched_fd; /* a copy that is waited for instead then; else -1 */
    bool is_watched;
    uint32_t events;           /* of epoll(7), that it waits for */
    bool is_eof_acked;         /* by the other end */
    bool is_eof_ack_sent;      /* that this end has heard its */
    bool has_delayed_ack;      /* which can wait for data to go with */
    unsigned char packet[128]; /* how the program has asked for it, at the host; the name of a service */
    size_t packet_size;
    bool is_queued;
    uint32_t tree_pid; /* of the program, when it is on its way to another node; else 0 */
    /* Nothing is done with the socket: the end of the one that a program leaves behind is not that of its
     * next. */
    bool is_paused;
    bool is_peer_read_closed; /* the other end has said that nobody reads any more */
    bool is_unaccepted;       /* it has not accepted the connection there */
    struct ring unread;       /* at home: what it had not read there */
    struct flow *next_queued, *older, *newer;
};

/* What a program that leaves has written and the home has not delivered yet comes all at once. With more it
 * does not leave. */
enum { MAX_QUEUED_BYTES = 8 << 20 };

extern struct link peer;

/* `first_id`: 1 at home, 2 at the host, so that they never take the same. */
void init_flows(int epoll_fd, uint32_t first_id);

/* A flow that this end asks for, or that the other has asked for as `id` (NULL: that makes no sense). */
struct flow *initiate_flow(const struct endpoints *endpoints);
struct flow *accept_flow(uint32_t id, const struct endpoints *endpoints);
struct flow *find_flow(uint32_t id);

/* Of all flows; the next one is `older`. */
struct flow *newest_flow(void);

/* The one that joins these. */
struct flow *find_flow_by_endpoints(const struct endpoints *endpoints);

/* Whoever was asked answers: from now on bytes go both ways between the link and this socket, which is taken
 * over. Or it cannot be (`fd` -1), and why. */
void answer_flow(struct flow *flow, int fd, int error);

/* The other end has answered that it can be; this is the socket here. */
void start_flow(struct flow *flow, int fd);

/* The socket of a flow that was answered without one: others may still have it. */
void attach_flow_socket(struct flow *flow, int fd);

/* Nothing is read from its socket or written to it, or it is again. */
void set_flow_paused(struct flow *flow, bool paused);

/* Its program goes on elsewhere, with its socket: here it is forgotten. */
void detach_flow(struct flow *flow);

/* It ends at once, as a connection that is reset. */
void abort_flow(struct flow *flow);
void abort_all_flows(void);

/* Something is to be said of it. */
void schedule_flow(struct flow *flow);

/* Handles a message about the bytes of a flow. */
void handle_flow_message(enum message type, uint32_t id, struct reader *reader);

/* Over a new link all is said again. */
void resync_flows(void);

/* Says all that is due of one, whatever room the link has. */
void flush_flow(struct flow *flow);

/* Acknowledges what has waited for long enough. Returns after how many milliseconds to do so again; -1:
 * nothing waits. */
int send_delayed_acks(void);

/* Says what is due, as long as the link has room. */
void send_scheduled_flows(void);
