/*
 * The deputy's part in fault tolerance. The deputy is the relay that replaces a migrated process on its home
 * node, and the guest is the process that runs on the remote node.
 *
 * The home agent reports checkpoint events in CHECKPOINT frames. The deputy records its streams in replay
 * buffers (transport/streams/replay-buffer.h). When the guest is restarted from a checkpoint, the deputy
 * rewinds each stream to the offset that the stream had at that checkpoint.
 */
#include "guests/deputy/checkpoints.h"

#include "base/agent/control.h"
#include "transport/streams/replay-buffer.h"
#include "transport/streams/shared-pipes.h"

#include <stdlib.h>

static void enable_replay(struct channel *channel) {
    if (channel->sender.replay != NULL || channel->kind == KIND_FILE) return;
    struct replay_buffer *replay = calloc(1, sizeof *replay);
    if (replay == NULL) kill_self();
    replay->output_start = channel->receiver.received;
    channel->sender.replay = channel->receiver.replay = replay;
}

static void disable_replay(struct channel *channel) {
    struct replay_buffer *replay = channel->sender.replay;
    if (replay == NULL) return;
    free(replay->input.data);
    free(replay->output.data);
    free(replay);
    channel->sender.replay = channel->receiver.replay = NULL;
}

/*
 * Queues the input since the checkpoint for retransmission, starting at `input_offset`. If the guest closed
 * this input after the checkpoint, the restarted guest has the input open again and sees EOF where the deputy
 * stopped reading.
 */
static void replay_input(struct channel *channel, uint64_t input_offset) {
    struct sender *sender = &channel->sender;
    if (!sender->exists) return;
    size_t secret_bytes = replay_requeue_input(sender->replay, &sender->ring, sender->base);
    if (input_offset > sender->base) drop_sent(sender, (size_t)(input_offset - sender->base));
    else if (sender->base - input_offset > sender->history.length) sender->history.length = 0;
    else sender->history.length -= (size_t)(sender->base - input_offset);
    for (int i = 0; i < sender->marks.count; i++) sender->marks.offsets[i] -= secret_bytes;
    sender->base = sender->sent = input_offset;
    sender->eof |= sender->reader_closed;
    sender->reader_closed = sender->eof_sent = sender->eof_acked = false;
    clear_demand(sender);
}

/*
 * Discards the output that was withheld until the next checkpoint. The restarted guest writes that part of
 * the stream again, possibly with different contents.
 */
static void drop_held_output(struct receiver *receiver) {
    size_t held_bytes = receiver->ring.length - writable_bytes(receiver);
    receiver->ring.length -= held_bytes;
    receiver->received -= held_bytes;
    replay_retract_output(receiver->replay, held_bytes);
}

static void rewind_output(struct channel *channel, uint64_t output_offset) {
    struct receiver *receiver = &channel->receiver;
    struct replay_buffer *replay = receiver->replay;
    if (!receiver->exists) return;
    drop_held_output(receiver);
    replay->discards_output = receiver->eof && channel->io.fd < 0;
    receiver->eof = false;
    if (output_offset >= receiver->received) return;
    replay->matched_bytes = 0;
    replay->deduplicating = true;
    receiver->received = output_offset;
}

void set_output_hold(struct streams *streams, bool hold) {
    for (int i = 0; i < streams->count; i++)
        if (streams->channels[i].receiver.replay != NULL)
            streams->channels[i].receiver.replay->holds_output = hold;
}

static void apply_checkpoint(struct deputy *deputy, const CheckpointEvent *message) {
    struct streams *streams = &deputy->relay.streams;
    Retention event = message->action;
    uint32_t generation = message->generation;
    if (event == RETENTION__RESTARTED && generation <= deputy->replayed_generation) return;
    if (event == RETENTION__RESTARTED) deputy->replayed_generation = generation;
    deputy->checkpoint_requested = false;
    bool records = event == RETENTION__RECORD || event == RETENTION__HOLD_OUTPUT;
    if (records || event == RETENTION__DISCARD) signals_set_retain(&deputy->signals, records);
    if (event == RETENTION__TAKEN) signals_checkpointed(&deputy->signals);
    for (int i = 0; i < streams->count && records; i++) enable_replay(&streams->channels[i]);
    if (records) set_output_hold(streams, event == RETENTION__HOLD_OUTPUT && !deputy->guest_exited);
    for (int i = 0; i < streams->count && event == RETENTION__DISCARD; i++)
        disable_replay(&streams->channels[i]);
    for (size_t i = 0; i < message->n_streams; i++) {
        const StreamOffsets *offsets = message->streams[i];
        struct channel *channel =
            offsets->channel < MAX_CHANNELS ? find_channel(streams, (uint16_t)offsets->channel) : NULL;
        uint64_t input_offset = offsets->input_bytes, output_offset = offsets->output_bytes;
        if (channel == NULL || channel->kind == KIND_FILE) continue;
        enable_replay(channel);
        replay_checkpointed(channel->sender.replay, channel->sender.base, input_offset, output_offset);
        if (event != RETENTION__RESTARTED) continue;
        replay_input(channel, input_offset);
        rewind_output(channel, output_offset);
    }
}

void handle_checkpoint(struct deputy *deputy, const struct frame *frame) {
    CheckpointEvent *message = UNPACK(checkpoint_event, frame);
    if (message != NULL) apply_checkpoint(deputy, message);
    free_control(message);
}

void request_checkpoint_if_full(struct deputy *deputy) {
    const struct streams *streams = &deputy->relay.streams;
    for (int i = 0; i < streams->count && !deputy->checkpoint_requested; i++) {
        const struct channel *channel = &streams->channels[i];
        bool full =
            has_held_output(&channel->receiver) && channel->receiver.ring.length >= MAX_HELD_OUTPUT_BYTES;
        if (!full && !is_replay_full(channel->sender.replay)) continue;
        queue_frame(&deputy->relay.connection, FRAME_REPLAY_FULL, NULL, 0, NULL, 0);
        deputy->checkpoint_requested = true;
    }
}
