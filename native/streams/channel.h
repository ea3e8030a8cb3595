/* One byte stream each way between a local descriptor and the other end: offsets, window, ends. How the
 * descriptor is read and written is up to its operations. */
#pragma once
#include "lib/byte-queue.h"
#include "lib/shared-descriptor.h"
#include "streams/replay-buffer.h"

#include <poll.h>
#include <stdbool.h>
#include <stdint.h>

enum { MAX_CHANNELS = 64, WINDOW_BYTES = 524288, ACK_BYTES = 65536, MAX_EOF_MARKS = 16 };

enum channel_kind { KIND_PIPE, KIND_SOCK, KIND_TTY, KIND_FILE };
enum direction { DIRECTION_IN = 1, DIRECTION_OUT = 2 };

/* Places in a terminal's input where its user typed "end of input" (Ctrl-D): not the end of the stream.
 * Each is the offset of the byte that would come next. */
struct eof_marks {
    uint64_t offsets[MAX_EOF_MARKS];
    int count;
};

/* From the local descriptor to the other side. The ring holds [base, base + ring.length). */
struct sender {
    bool exists;
    struct ring ring;
    uint64_t base; /* acknowledged by the other side */
    uint64_t sent; /* next to be sent over the present link */
    struct eof_marks marks;
    bool linked;      /* a HELLO over the present link has named it: somebody receives */
    bool has_barrier; /* nothing at or behind `bar` is sent yet */
    uint64_t barrier;
    bool eof;                     /* the descriptor came to its end */
    bool eof_sent;                /* over the present link */
    bool eof_acked;               /* the other side said so */
    bool reader_closed;           /* the other side wants no more */
    bool demand_driven;           /* the descriptor is read only as far as the other side has asked */
    uint64_t demand_limit;        /* up to there; nothing is asked for when this end is there already */
    bool by_line;                 /* or up to the end of the line that comes next */
    struct replay_buffer *replay; /* NULL: nothing is kept; the receiver has the same */
};

/* From the other side to the local descriptor. The ring holds [written, received). */
struct receiver {
    bool exists;
    struct ring ring;
    uint64_t received;
    struct eof_marks marks;
    bool eof;           /* the other side's writer closed */
    bool reader_closed; /* the local reader is gone */
    bool hup_sent;
    bool ack_due;          /* at once */
    size_t unacknowledged; /* written since the last acknowledgement */
    unsigned arrivals;     /* how often something came */
    struct ring unread;    /* what the reader had not read when it was gone, if others may want it */
    /* The first bytes of the ring had been written and were taken back: a frozen body had not read them. */
    size_t drained;
    struct replay_buffer *replay;
};

struct channel;

/* Both as read(2) and write(2) on a non-blocking descriptor. */
struct channel_operations {
    ssize_t (*read)(struct channel *channel, void *buffer, size_t size);
    ssize_t (*write)(struct channel *channel, const void *buffer, size_t size);
};

struct channel {
    uint16_t id;
    enum channel_kind kind;
    int directions; /* as the body sees them: DIRECTION_IN | DIRECTION_OUT */
    struct fdio io;
    const struct channel_operations *operations;
    bool shares_description; /* the description is not this process's own: a shutdown would hit others */
    bool shared;             /* processes outside the unit hold the same end at home */
    bool read_paused;        /* do not read now: a terminal in the background */
    bool write_paused;       /* do not write now: a terminal that must be read first */
    bool failed;             /* its descriptor has told an error, not just its end */
    bool read_drains;        /* one read gives all that there is */
    struct sender sender;
    struct receiver receiver;
};

extern const struct channel_operations plain_operations;

/* "pipe", "sock", "tty", "file"; false for anything else. */
bool parse_kind(const char *text, enum channel_kind *kind);

/* "in", "out", "io"; false for anything else. */
bool parse_directions(const char *text, int *directions);

/* What may stand behind a channel's description: nothing, or ":s". False for anything else. */
bool parse_shared(const char *text, bool *shared);

static inline uint64_t sender_end(const struct sender *sender) {
    return sender->base + sender->ring.length;
}

/* Up to where may be sent now. */
static inline uint64_t sendable_end(const struct sender *sender) {
    uint64_t end = sender_end(sender), window = sender->base + WINDOW_BYTES;
    if (window < end) end = window; /* only what is given again is longer */
    return sender->has_barrier && sender->barrier < end ? sender->barrier : end;
}

/* How many bytes the other side has asked for and not been given. */
static inline size_t demanded_bytes(const struct sender *sender) {
    if (!sender->demand_driven) return SIZE_MAX;
    return sender->demand_limit > sender_end(sender) ? (size_t)(sender->demand_limit - sender_end(sender))
                                                     : 0;
}

/* Whoever reads is given once what one read(2) gave here: more may never be read there. */
static inline void clear_demand(struct sender *sender) {
    sender->demand_limit = 0;
}

static inline uint64_t written_bytes(const struct receiver *receiver) {
    return receiver->received - receiver->ring.length;
}

/* How much of what waits may be written now. */
static inline size_t writable_bytes(const struct receiver *receiver) {
    return replay_releasable_bytes(receiver->replay, written_bytes(receiver), receiver->ring.length);
}

static inline bool has_held_output(const struct receiver *receiver) {
    return writable_bytes(receiver) < receiver->ring.length;
}

/* Up to where the other side need not keep it any more. What is held here is safe until that is too much. */
static inline uint64_t ack_offset(const struct receiver *receiver) {
    return has_held_output(receiver) && receiver->ring.length < MAX_HELD_OUTPUT_BYTES
               ? receiver->received
               : written_bytes(receiver);
}

/* Whether the other side shall hear of what was written. Not of every piece while more is waiting here:
 * the window is not filled by the little it does not hear of. */
static inline bool is_ack_due(const struct receiver *receiver) {
    if (receiver->ack_due) return true;
    return receiver->unacknowledged > 0 &&
           (receiver->ring.length == 0 || receiver->unacknowledged >= ACK_BYTES);
}

void add_eof_mark(struct eof_marks *marks, uint64_t offset);
void drop_first_eof_mark(struct eof_marks *marks);

/* The other side has written up to `offset`. */
void sender_acknowledged(struct sender *sender, uint64_t offset);

/* A new link: the other side has received up to `offset`. */
void sender_rewind(struct sender *sender, uint64_t offset);

/* Takes the part of [offset, offset + size) that begins at the received count; drops the rest. No bytes: a
 * mark. */
void receiver_accept(struct receiver *receiver, uint64_t offset, const unsigned char *data, size_t size);

/* The other side wants no more of what this end reads: what is queued is dropped, the descriptor's reading
 * end closed. */
void stop_sender(struct channel *channel);

/* The reader at this end is gone. */
void stop_receiver(struct channel *channel);

/* What poll(2) shall watch for the channel; fd -1 if nothing. */
struct pollfd channel_poll(const struct channel *channel);

/* Reads and writes what can be now, and closes what is finished. */
void channel_work(struct channel *channel, short events);

/* Reads into the sender's queue until nothing is left or `most` bytes are queued. */
void channel_read(struct channel *channel, size_t max_bytes);

/* The program at this end has closed its descriptor: nothing more comes from it, and nobody reads. */
void close_channel(struct channel *channel);

/* Closes the descriptor, or half of a socket, whose direction is finished. */
void close_finished(struct channel *channel);
