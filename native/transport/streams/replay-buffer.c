/*
 * The replay buffer of one stream of a fault-tolerant job. The deputy (the job's relay on the home node)
 * records the job's input and output since the last checkpoint. After a restart from that checkpoint, the
 * deputy replays the input and drops the repeated output. See replay-buffer.h for the data structure.
 */
#include "transport/streams/replay-buffer.h"

#include <stdlib.h>

static size_t min_size(uint64_t a, size_t b) {
    return a < b ? (size_t)a : b;
}

static void drop_at_most(struct ring *ring, uint64_t size) {
    ring_drop(ring, min_size(size, ring->length));
}

void replay_record_input(struct replay_buffer *replay, const struct ring *ring, size_t size) {
    size_t part;
    for (size_t done = 0; replay != NULL && done < size; done += part) {
        const unsigned char *bytes = ring_span(ring, done, &part);
        part = min_size(part, size - done);
        ring_append(&replay->input, bytes, part);
    }
}

void replay_mark_secret(struct replay_buffer *replay, uint64_t from, size_t size) {
    if (replay == NULL) return;
    if (replay->secret_until == 0) replay->secret_from = from;
    replay->secret_until = from + size;
}

static uint64_t output_bytes(const struct replay_buffer *replay) {
    return replay->unstored_before + replay->output.length + replay->unstored_after;
}

/*
 * Returns how many leading bytes of `data` repeat the output from before the restart. Bytes that were not
 * stored are assumed to match.
 */
static size_t count_matching(const struct replay_buffer *replay, const unsigned char *data, size_t size) {
    size_t matching = 0, span;
    for (uint64_t at = replay->matched_bytes; matching < size && at < output_bytes(replay);
         matching++, at++) {
        if (at < replay->unstored_before || at - replay->unstored_before >= replay->output.length) continue;
        if (*ring_span(&replay->output, (size_t)(at - replay->unstored_before), &span) != data[matching])
            break;
    }
    return matching;
}

/*
 * Called when the restarted job's output has diverged or has caught up. Discards the recorded output after
 * the point of divergence, which can only lie in the stored part.
 */
static void stop_deduplicating(struct replay_buffer *replay) {
    replay->deduplicating = false;
    if (replay->matched_bytes >= output_bytes(replay)) return;
    replay->unstored_after = 0;
    replay->output.length = (size_t)(replay->matched_bytes - replay->unstored_before);
}

static void record_output(struct replay_buffer *replay, const unsigned char *data, size_t size) {
    size_t stored =
        replay->unstored_after > 0 ? 0 : min_size(MAX_REPLAY_OUTPUT_BYTES - replay->output.length, size);
    ring_append(&replay->output, data, stored);
    replay->unstored_after += size - stored;
}

size_t replay_filter_output(struct replay_buffer *replay, uint64_t offset, const unsigned char *data,
                            size_t size) {
    size_t matching = 0;
    if (replay == NULL) return 0;
    if (replay->deduplicating) {
        matching = count_matching(replay, data, size);
        replay->matched_bytes += matching;
        if (matching < size) stop_deduplicating(replay);
    }
    /*
     * The report of a checkpoint can arrive before all the output that preceded the checkpoint. That output
     * is not recorded.
     */
    uint64_t next = offset + matching;
    size_t early = next < replay->output_start ? min_size(replay->output_start - next, size - matching) : 0;
    record_output(replay, data + matching + early, size - matching - early);
    return replay->discards_output ? size : matching;
}

void replay_checkpointed(struct replay_buffer *replay, uint64_t acknowledged, uint64_t input_offset,
                         uint64_t output_offset) {
    uint64_t input_start = acknowledged - replay->input.length;
    if (input_offset > input_start) drop_at_most(&replay->input, input_offset - input_start);
    if (replay->secret_until <= input_offset) replay->secret_from = replay->secret_until = 0;
    if (output_offset <= replay->output_start ||
        (replay->deduplicating && output_offset > replay->output_start + replay->matched_bytes))
        return;
    uint64_t dropped = output_offset - replay->output_start, total = output_bytes(replay);
    if (dropped <= replay->unstored_before) {
        replay->unstored_before -= dropped;
    } else if (dropped <= replay->unstored_before + replay->output.length) {
        drop_at_most(&replay->output, dropped - replay->unstored_before);
        replay->unstored_before = 0;
    } else {
        drop_at_most(&replay->output, replay->output.length);
        replay->unstored_before = dropped < total ? total - dropped : 0;
        replay->unstored_after = 0;
    }
    if (replay->deduplicating) replay->matched_bytes -= dropped;
    replay->output_start = output_offset;
}

void replay_retract_output(struct replay_buffer *replay, size_t size) {
    size_t part = min_size(replay->unstored_after, size);
    replay->unstored_after -= part;
    size -= part;
    part = min_size(replay->output.length, size);
    replay->output.length -= part;
    replay->unstored_before -= min_size(replay->unstored_before, size - part);
}

size_t replay_requeue_input(struct replay_buffer *replay, struct ring *ring, uint64_t acknowledged) {
    size_t size = replay->input.length, retained = 0;
    uint64_t from = acknowledged - size;
    if (size == 0) return 0;
    unsigned char *bytes = malloc(size);
    if (bytes == NULL) kill_self();
    ring_copy(&replay->input, 0, bytes, size);
    for (size_t i = 0; i < size; i++)
        if (from + i < replay->secret_from || from + i >= replay->secret_until) bytes[retained++] = bytes[i];
    ring_prepend(ring, bytes, retained);
    free(bytes);
    drop_at_most(&replay->input, size);
    replay->secret_from = replay->secret_until = 0;
    return size - retained;
}
