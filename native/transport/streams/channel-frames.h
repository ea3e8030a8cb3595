/*
 * The frames that carry relayed streams (channels) between the deputy on the home node and the shim on the
 * remote node: HELLO, DATA, ACK, EOF and HUP. A link is one connection between these two ends, through the
 * agents. The agent announces each new link with LINK, and the two ends then exchange HELLO to resynchronize
 * their offsets.
 */
#pragma once
#include "base/agent/frames.h"
#include "transport/streams/channel.h"

#include <stdbool.h>
#include <stdint.h>

struct signal_count {
    uint32_t pid;
    uint32_t last_seq;
};

enum { MAX_SIGNAL_COUNTS = 1088 };

struct streams {
    struct channel channels[MAX_CHANNELS];
    int count;
    int next;           /* index of the channel that sends next */
    bool linked;        /* the agent has sent LINK */
    bool ready;         /* this end is ready to send */
    bool hello_seen;    /* a HELLO has arrived on the current link */
    long long hello_ms; /* when the last HELLO arrived */
    bool hello_due;
    /* In the shim: the sequence number of the last signal received for each process. */
    struct signal_count signal_counts[MAX_SIGNAL_COUNTS];
    int signal_counts_length;
};

/* The result of a HELLO: the last signal that the peer has received for this deputy's process. */
struct hello_result {
    bool received;
    uint32_t last_signal_seq;
};

/* Returns the channel with the given ID, or NULL. */
struct channel *find_channel(struct streams *streams, unsigned id);

/*
 * Adds a channel. `directions` is from the migrated process's point of view. `send_directions` selects the
 * directions in which this end reads its descriptor and sends the data. Returns NULL if the table is full or
 * the ID is in use.
 */
struct channel *add_channel(struct streams *streams, unsigned id, enum channel_kind kind, int directions,
                            int send_directions);

/* Marks the link as down until the next LINK. Call when the agent's connection is lost or replaced. */
void unlink_streams(struct streams *streams);

/*
 * Handles a stream frame and returns true, or returns false for any other frame type. After a HELLO, `result`
 * holds the signal sequence number for `own_pid`.
 */
bool handle_stream_frame(struct streams *streams, const struct frame *frame, uint32_t own_pid,
                         struct hello_result *result);

/*
 * Queues the frames that are due. DATA and EOF are queued only while can_queue_more() is true, and never in
 * the same call as a HELLO.
 */
void send_streams(struct streams *streams, struct connection *connection);

/*
 * Returns whether the output queue accepts more stream data. The queue is kept short, so that urgent frames
 * do not wait behind bulk data.
 */
bool can_queue_more(const struct connection *connection);

/* Returns whether signals and data may be sent: the link is up and both ends have sent HELLO. */
static inline bool may_send(const struct streams *streams) {
    return streams->linked && streams->ready && streams->hello_seen && !streams->hello_due;
}

/*
 * Converts the table of signal sequence numbers for a control message. Fills `counts` with the entries, and
 * `list` with pointers to the entries. Both arrays need `streams->signal_counts_length` elements.
 */
void list_signal_counts(const struct streams *streams, SignalCount *counts, SignalCount **list);
