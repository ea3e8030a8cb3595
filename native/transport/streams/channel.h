/*
 * A channel relays one byte stream in each direction between a local descriptor and a peer on another node.
 * Every byte has a stream offset, and stays buffered until the peer acknowledges the byte. A stream can
 * therefore resume after the connection to the peer (the link) is replaced.
 *
 * The main users are the deputy on the home node and the shim on the remote node, which relay the streams of
 * a migrated process (the guest). See docs/design/streams-and-signals.md.
 */
#pragma once
#include "base/io/byte-queue.h"
#include "base/io/shared-descriptor.h"
#include "transport/streams/replay-buffer.h"

#include <poll.h>
#include <stdbool.h>
#include <stdint.h>

enum { MAX_CHANNELS = 64, WINDOW_BYTES = 1 << 20, MAX_EOF_MARKS = 16 };
/* With its 15 bytes of headers, a full DATA frame fills a whole number of Node.js's reads and of TLS records.
 */
enum { DATA_MAX_BYTES = WINDOW_BYTES / 4 - 15, ACK_BYTES = DATA_MAX_BYTES };

enum channel_kind { KIND_PIPE, KIND_SOCK, KIND_TTY, KIND_FILE };
enum direction { DIRECTION_IN = 1, DIRECTION_OUT = 2 };

/*
 * The positions in a terminal's input at which the user typed Ctrl-D. A mark ends one read, not the stream.
 * Each position is the offset of the next byte.
 */
struct eof_marks {
    uint64_t offsets[MAX_EOF_MARKS];
    int count;
};

/*
 * The direction from the local descriptor to the peer. The ring holds the offsets [base, base + ring.length).
 */
struct sender {
    bool exists;
    struct ring ring;
    uint64_t base; /* the peer has acknowledged everything before this offset */
    uint64_t sent; /* next offset to send on the current link */
    struct eof_marks marks;
    bool linked;      /* a HELLO on the current link has named this channel */
    bool has_barrier; /* data at or after `barrier` must not be sent yet */
    uint64_t barrier;
    bool eof;                     /* the descriptor has reached EOF */
    bool eof_sent;                /* EOF was sent on the current link */
    bool eof_acked;               /* the peer has confirmed the EOF */
    bool reader_closed;           /* the peer's reader has closed */
    bool demand_driven;           /* read only as much as the peer has requested */
    uint64_t demand_limit;        /* read up to this offset; no demand once the offset is reached */
    bool by_line;                 /* a read may exceed the demand to complete the next line */
    bool keeps_history;           /* the peer may ask to return input; see shared-pipes.h */
    struct ring history;          /* the most recent bytes before `base` */
    struct replay_buffer *replay; /* shared with the receiver; NULL: nothing is recorded */
};

/*
 * The direction from the peer to the local descriptor. The ring holds the offsets [written_bytes(),
 * received).
 */
struct receiver {
    bool exists;
    struct ring ring;
    uint64_t received;
    size_t max_queued_bytes; /* a longer ring means that the peer ignores the window; 0: no limit */
    struct eof_marks marks;
    bool eof;           /* the peer's writer has closed */
    bool reader_closed; /* the local reader is gone */
    bool hup_sent;
    bool ack_due;          /* send an ACK immediately */
    size_t unacknowledged; /* bytes written since the last ACK */
    unsigned arrivals;     /* number of DATA frames accepted */
    struct ring unread;    /* shared input that the reader left unread when it closed */
    /*
     * The peer may have discarded the data before this offset. The ring holds such data if this shim or an
     * earlier shim has read the data back, because the frozen guest had not consumed it.
     */
    uint64_t drained_end;
    struct replay_buffer *replay;
};

struct channel;

/* `read` and `write` behave like read(2) and write(2) on a non-blocking descriptor. */
struct channel_operations {
    ssize_t (*read)(struct channel *channel, void *buffer, size_t size);
    ssize_t (*write)(struct channel *channel, const void *buffer, size_t size);
    /* Whether `write` consumes EOF marks. Any other channel would wait forever to write such a mark. */
    bool writes_eof_marks;
    /* Optional: opens a non-blocking reading end of the pipe that the channel writes to, or returns -1. */
    int (*open_reader)(const struct channel *channel);
    /*
     * Optional: called when no more data will be written, before the descriptor is shut down or closed. May
     * be called repeatedly.
     */
    void (*end_output)(struct channel *channel);
};

struct channel {
    uint16_t id;
    enum channel_kind kind;
    int directions; /* DIRECTION_IN | DIRECTION_OUT, as seen by the guest */
    struct fdio io;
    const struct channel_operations *operations;
    bool shares_description; /* other processes may share the open file, so shutdown(2) would affect them */
    bool shared;             /* processes outside the migrated tree hold the same end at home */
    bool read_paused;        /* do not read now, as for a terminal in the background */
    bool write_paused;       /* do not write until the terminal's pending input has been read */
    bool failed;             /* the descriptor reported an error, not just EOF */
    int file_error;          /* the errno of that error if the descriptor is a regular file, or 0 */
    bool read_drains;        /* a short read means that no more data is available */
    struct sender sender;
    struct receiver receiver;
};

extern const struct channel_operations plain_operations;

/* Parses "pipe", "sock", "tty" or "file". Returns false for any other text. */
bool parse_kind(const char *text, enum channel_kind *kind);

/* Parses "in", "out" or "io". Returns false for any other text. */
bool parse_directions(const char *text, int *directions);

static inline uint64_t sender_end(const struct sender *sender) {
    return sender->base + sender->ring.length;
}

/* Returns the offset up to which data may be sent now. */
static inline uint64_t sendable_end(const struct sender *sender) {
    uint64_t end = sender_end(sender), window = sender->base + WINDOW_BYTES;
    if (window < end) end = window; /* only replayed input can exceed the window */
    return sender->has_barrier && sender->barrier < end ? sender->barrier : end;
}

/* Returns how many requested bytes have not been read yet, or SIZE_MAX if the sender is not demand-driven. */
static inline size_t demanded_bytes(const struct sender *sender) {
    if (!sender->demand_driven) return SIZE_MAX;
    return sender->demand_limit > sender_end(sender) ? (size_t)(sender->demand_limit - sender_end(sender))
                                                     : 0;
}

/*
 * Cancels the demand: the peer's request for input, sent when the guest waits to read. One local read(2)
 * satisfies a demand even if the read is short, because the guest may never read again.
 */
static inline void clear_demand(struct sender *sender) {
    sender->demand_limit = 0;
}

static inline uint64_t written_bytes(const struct receiver *receiver) {
    return receiver->received - receiver->ring.length;
}

/*
 * Returns how many queued bytes may be written now. The remaining bytes are withheld until the next
 * checkpoint.
 */
static inline size_t writable_bytes(const struct receiver *receiver) {
    return replay_releasable_bytes(receiver->replay, written_bytes(receiver), receiver->ring.length);
}

static inline bool has_held_output(const struct receiver *receiver) {
    return writable_bytes(receiver) < receiver->ring.length;
}

/*
 * Returns the offset before which the peer may discard its data. Output that is withheld until a checkpoint
 * is acknowledged too, until MAX_HELD_OUTPUT_BYTES have accumulated.
 */
static inline uint64_t ack_offset(const struct receiver *receiver) {
    return has_held_output(receiver) && receiver->ring.length < MAX_HELD_OUTPUT_BYTES
               ? receiver->received
               : written_bytes(receiver);
}

/*
 * Returns whether to send an ACK. While more data is queued, ACKs are batched by ACK_BYTES, which is too
 * little to fill the window.
 */
static inline bool is_ack_due(const struct receiver *receiver) {
    if (receiver->ack_due) return true;
    return receiver->unacknowledged > 0 &&
           (receiver->ring.length == 0 || receiver->unacknowledged >= ACK_BYTES);
}

/* Appends a mark. The mark is dropped if MAX_EOF_MARKS are already queued. */
void add_eof_mark(struct eof_marks *marks, uint64_t offset);
void drop_first_eof_mark(struct eof_marks *marks);

/* Handles an ACK: discards the data before `offset`, which the peer will not need again. */
void sender_acknowledged(struct sender *sender, uint64_t offset);

/* Resumes sending at `offset`, which the peer has reported as received after a reconnection. */
void sender_rewind(struct sender *sender, uint64_t offset);

/*
 * Queues the new part of the range [offset, offset + size). Duplicate bytes are dropped, and so is a range
 * that starts after a gap or arrives while the queue exceeds `max_queued_bytes`. An empty range is an EOF
 * mark.
 */
void receiver_accept(struct receiver *receiver, uint64_t offset, const unsigned char *data, size_t size);

/*
 * Call when the peer's reader has closed. Drops the queued data and closes the reading side of the
 * descriptor.
 */
void stop_sender(struct channel *channel);

/* Call when the local reader has closed. Drops the data that is queued for the descriptor. */
void stop_receiver(struct channel *channel);

/* Returns the poll(2) entry for the channel, with fd -1 if there is nothing to wait for. */
struct pollfd channel_poll(const struct channel *channel);

/*
 * Performs the reads and writes that `events` (the revents of poll) allows, and closes finished directions.
 */
void channel_work(struct channel *channel, short events);

/* Reads into the sender's queue until no data is available, the demand is met or `max_bytes` are queued. */
void channel_read(struct channel *channel, size_t max_bytes);

/* Marks both directions as finished, because the local program has closed its descriptor. */
void close_channel(struct channel *channel);

/* Closes the descriptor if both directions are finished, or shuts down the finished direction of a socket. */
void close_finished(struct channel *channel);
