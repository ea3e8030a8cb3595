/*
 * The replay buffer of one stream of a fault-tolerant job. The deputy (the job's relay on the home node)
 * records the job's input and output since the last checkpoint. After a restart from that checkpoint, the job
 * receives the same input again. Its output is dropped for as long as it matches the recorded output, so that
 * readers see no duplicates.
 *
 * The functions that record or filter data accept a NULL buffer, which means that recording is off.
 */
#pragma once
#include "base/io/byte-queue.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Limits for the data since the last checkpoint:
 * - At MAX_REPLAY_INPUT_BYTES, the job gets no more input until the next checkpoint.
 * - Output beyond MAX_REPLAY_OUTPUT_BYTES is only counted, and is assumed to match when repeated.
 * - At MAX_HELD_OUTPUT_BYTES, withheld output is no longer acknowledged, so the job eventually blocks.
 */
enum {
    MAX_REPLAY_INPUT_BYTES = 64 << 20,
    MAX_REPLAY_OUTPUT_BYTES = 4 << 20,
    MAX_HELD_OUTPUT_BYTES = 64 << 20
};

struct replay_buffer {
    /* The input since the checkpoint, up to the offset that the remote node has acknowledged. */
    struct ring input;
    /*
     * One offset range that covers all input typed while terminal echo was off, such as a password. This
     * range is not replayed.
     */
    uint64_t secret_from, secret_until;

    /*
     * The output since the offset `output_start` consists of `unstored_before` bytes that were only counted,
     * then the bytes in `output`, then `unstored_after` bytes that were only counted.
     */
    uint64_t output_start, unstored_before;
    struct ring output;
    uint64_t unstored_after;
    /* While `deduplicating`, how much of the recorded output the restarted job has repeated. */
    uint64_t matched_bytes;
    bool deduplicating;
    bool discards_output; /* the stream was already closed, so drop all output */
    /*
     * Withhold output until a checkpoint covers the output. A restart then cannot contradict output that a
     * reader has already seen.
     */
    bool holds_output;
};

/* Records the first `size` bytes of `ring` as input that the job has received. */
void replay_record_input(struct replay_buffer *replay, const struct ring *ring, size_t size);

/* Marks a range of terminal input as typed without echo. */
void replay_mark_secret(struct replay_buffer *replay, uint64_t from, size_t size);

/*
 * Records output that starts at stream offset `offset`. Returns how many leading bytes the caller must drop
 * because they repeat earlier output, or `size` if `discards_output` is set.
 */
size_t replay_filter_output(struct replay_buffer *replay, uint64_t offset, const unsigned char *data,
                            size_t size);

/*
 * Discards the data that a new checkpoint covers: the input before `input_offset` and the output before
 * `output_offset`. `acknowledged` is the offset at which the recorded input ends.
 */
void replay_checkpointed(struct replay_buffer *replay, uint64_t acknowledged, uint64_t input_offset,
                         uint64_t output_offset);

/* Removes the last `size` bytes from the recorded output, because they were never written to a reader. */
void replay_retract_output(struct replay_buffer *replay, size_t size);

/*
 * Prepends the input since the checkpoint to `ring`. Returns the number of bytes that were omitted as secret.
 */
size_t replay_requeue_input(struct replay_buffer *replay, struct ring *ring, uint64_t acknowledged);

/*
 * Returns how many of the `queued` output bytes, which start at stream offset `offset`, may be written now.
 */
static inline size_t replay_releasable_bytes(const struct replay_buffer *replay, uint64_t offset,
                                             size_t queued) {
    if (replay == NULL || !replay->holds_output) return queued;
    uint64_t free_bytes = replay->output_start > offset ? replay->output_start - offset : 0;
    return free_bytes < queued ? (size_t)free_bytes : queued;
}

static inline bool is_replay_full(const struct replay_buffer *replay) {
    return replay != NULL && replay->input.length >= MAX_REPLAY_INPUT_BYTES;
}
