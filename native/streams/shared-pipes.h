/* A pipe that several processes write to: each line goes out by one write(2), so that lines do not mix. */
#pragma once
#include "lib/frames.h"
#include "streams/channel.h"

/* Whether lines must be kept whole: others hold the writing end of this pipe at home. */
static inline bool keeps_lines(const struct channel *channel) {
    return channel->shared && channel->kind == KIND_PIPE && channel->directions == DIRECTION_OUT;
}

/* Copies what is to be sent next, up to `size` bytes: whole lines, or the part of one that the program has
 * written so far. 0: the rest of the line can be read. */
size_t copy_next_lines(const struct channel *channel, unsigned char *lines, size_t size);

/* Write in pieces that the kernel does not mix with others', each ending with a line where one is in
 * reach. */
extern const struct channel_operations line_operations;

/* The length of the line that is to be read next from a pipe, if all of it is there; else 0. */
size_t peek_line_length(const struct channel *channel);

/* What a program that is gone has not read of an input that others at home read too goes back to them:
 * from the shim by the HUP that tells of the end, from the deputy into the pipe. */

/* At the shim, before the writing end is closed: keeps what the body's reader has left in the pipe, and
 * what was not written yet. */
void collect_unread(struct channel *channel);

/* Says that this end's reader is gone, and what it has left. */
void send_hup(const struct channel *channel, struct connection *connection);

/* The reader at the other end is gone. `left` says how far it had come, and what of that was not read: a
 * deputy puts it back. */
void apply_hup(struct channel *channel, struct reader *unread);
