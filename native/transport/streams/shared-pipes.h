/*
 * Special handling of relayed pipes that a migrated process shares with other processes on its home node.
 * Output is written in whole lines, so that the lines of several writers do not interleave. Unread input is
 * returned to the pipe. The deputy is the relay at home, and the shim is the relay on the remote node.
 */
#pragma once
#include "base/agent/frames.h"
#include "transport/streams/channel.h"

/* Returns whether lines must be kept whole, because other processes at home write to the same pipe. */
static inline bool keeps_lines(const struct channel *channel) {
    return channel->shared && channel->kind == KIND_PIPE && channel->directions == DIRECTION_OUT;
}

/*
 * Copies up to `size` bytes of the next data to send: whole lines, or as much of a line as the program has
 * written. Returns the length, or 0 if the rest of the line can be read from the pipe first.
 */
size_t copy_next_lines(const struct channel *channel, unsigned char *lines, size_t size);

/*
 * Channel operations that write at most PIPE_BUF bytes at a time, which the kernel writes atomically. Each
 * write ends at a line boundary if possible.
 */
extern const struct channel_operations line_operations;

/*
 * Returns the length of the next line in the pipe without consuming the line, or 0 if no complete line is
 * available.
 */
size_t peek_line_length(const struct channel *channel);

/*
 * Return of unread shared input. When the migrated process closes the pipe, the shim sends the unread bytes
 * in the HUP frame, and the deputy writes its own copy of those bytes back into the original pipe.
 */

/* Only pipes qualify, because data cannot be pushed back into a socket or terminal. */
bool is_shared_input(const struct channel *channel);

/* Drops up to `size` bytes from the sender's ring, into the history if it is kept. Does not change `base`. */
void drop_sent(struct sender *sender, size_t size);

/*
 * Saves the input that the reader left in a shared pipe, followed by the input not yet written to the pipe.
 * The shim calls this function before closing the writing end.
 */
void collect_unread(struct channel *channel);

/* Queues a HUP frame, which reports that the local reader has closed and carries any unread input. */
void send_hup(const struct channel *channel, struct connection *connection);

/*
 * Handles a HUP frame: the peer's reader has closed. `unread` holds the peer's received offset and the unread
 * bytes, of which a deputy uses only the number.
 */
void apply_hup(struct channel *channel, struct reader *unread);
