/* What a program that runs elsewhere was given of a stream and has said on it since it was saved last. Begun
 * again from there, it is given the one again, and the other does not come twice as long as it is the same.
 */
#pragma once
#include "lib/byte-queue.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* So much given since the last save makes the program wait for the next one. What it says beyond the other
 * limit counts as the same when it comes again. */
enum {
    MAX_REPLAY_INPUT_BYTES = 64 << 20,
    MAX_REPLAY_OUTPUT_BYTES = 4 << 20,
    MAX_HELD_OUTPUT_BYTES = 64 << 20
};

struct replay_buffer {
    /* Given since, up to what the other side has acknowledged. */
    struct ring input;
    /* Typed while the terminal did not echo, and not given again. One range holds it all. */
    uint64_t secret_from, secret_until;

    /* Said since `said_from`: so much that was not kept, then this, then so much again that was not. */
    uint64_t output_start, unstored_before;
    struct ring output;
    uint64_t unstored_after;
    /* How much of that it has said again, while it does. */
    uint64_t matched_bytes;
    bool deduplicating;
    bool discards_output; /* nobody here takes any more of it */
    /* What it says is passed on when it is saved with that behind it, and so cannot say something else. */
    bool holds_output;
};

/* The first `size` bytes of this ring were given. Without a past nothing is kept. */
void replay_record_input(struct replay_buffer *replay, const struct ring *ring, size_t size);

/* These bytes of a terminal's input were typed unseen. */
void replay_mark_secret(struct replay_buffer *replay, uint64_t from, size_t size);

/* Bytes that have come, the first one at `offset`. Returns how many of them had come before. */
size_t replay_filter_output(struct replay_buffer *replay, uint64_t offset, const unsigned char *data,
                            size_t size);

/* It was saved when it had been given all before `given`, and had said all before `said`: nothing else is
 * kept. `acknowledged`: up to where it is known to have been given. */
void replay_checkpointed(struct replay_buffer *replay, uint64_t acknowledged, uint64_t input_offset,
                         uint64_t output_offset);

/* The last of what was said was passed on to nobody, and does not count. */
void replay_retract_output(struct replay_buffer *replay, size_t size);

/* Puts what was given since the save in front of `ring`. Returns how much of it was left out as secret. */
size_t replay_requeue_input(struct replay_buffer *replay, struct ring *ring, uint64_t acknowledged);

/* How many of the bytes that wait to be passed on may be, the first one at `offset`. */
static inline size_t replay_releasable_bytes(const struct replay_buffer *replay, uint64_t offset,
                                             size_t queued) {
    if (replay == NULL || !replay->holds_output) return queued;
    uint64_t free_bytes = replay->output_start > offset ? replay->output_start - offset : 0;
    return free_bytes < queued ? (size_t)free_bytes : queued;
}

static inline bool is_replay_full(const struct replay_buffer *replay) {
    return replay != NULL && replay->input.length >= MAX_REPLAY_INPUT_BYTES;
}
