/*
 * Encodes and handles the frames that carry relayed streams (channels): HELLO, DATA, ACK, EOF and HUP. The
 * frames travel between the deputy on the home node and the shim on the remote node, and both programs use
 * this code.
 *
 * The agents forward the frames. Each agent sends LINK when a new path between the two ends (a link) is up,
 * and UNLINK when the path is down. See proto/native/control.proto for the payloads. HUP tells the
 * sender that a channel's reader has closed.
 */
#include "transport/streams/channel-frames.h"

#include "base/agent/control.h"
#include "base/agent/frames.h"
#include "base/system/clock.h"
#include "transport/streams/shared-pipes.h"

#include <stddef.h>
#include <time.h>

/* Bounds the memory for decoding a HELLO. No entry of a HELLO needs 24 bytes. */
enum { MAX_HELLO_BYTES = (MAX_SIGNAL_COUNTS + MAX_CHANNELS) * 24 };

enum { LINES_MAX_BYTES = 65536 };
static const size_t SEND_QUEUE_LIMIT_BYTES = 131072;

struct channel *find_channel(struct streams *streams, unsigned id) {
    for (int i = 0; i < streams->count; i++)
        if (streams->channels[i].id == id) return &streams->channels[i];
    return NULL;
}

struct channel *add_channel(struct streams *streams, unsigned id, enum channel_kind kind, int directions,
                            int send_directions) {
    if (streams->count == MAX_CHANNELS || find_channel(streams, id) != NULL) return NULL;
    struct channel *channel = &streams->channels[streams->count++];
    *channel = (struct channel){
        .id = (uint16_t)id, .kind = kind, .directions = directions, .operations = &plain_operations};
    channel->io = (struct fdio){.fd = -1, .private_fd = -1};
    channel->sender.exists = kind != KIND_FILE && (directions & send_directions) != 0;
    channel->receiver.exists = kind != KIND_FILE && (directions & ~send_directions) != 0;
    return channel;
}

void unlink_streams(struct streams *streams) {
    streams->linked = false;
    streams->hello_seen = false;
    streams->hello_due = false;
    for (int i = 0; i < streams->count; i++) clear_demand(&streams->channels[i].sender);
}

bool can_queue_more(const struct connection *connection) {
    return connection->output.length < SEND_QUEUE_LIMIT_BYTES;
}

/* Handles LINK. Any frame sent on the previous link may have been lost, so acknowledgments are sent again. */
static void handle_link(struct streams *streams) {
    streams->linked = true;
    streams->hello_seen = false;
    streams->hello_due = true;
    for (int i = 0; i < streams->count; i++) {
        streams->channels[i].receiver.ack_due = streams->channels[i].receiver.received > 0;
        streams->channels[i].sender.linked = false;
        clear_demand(&streams->channels[i].sender);
    }
}

static void handle_hello_stream(struct streams *streams, const ReceivedStream *stream) {
    struct channel *channel = find_channel(streams, stream->channel);
    if (channel == NULL || !channel->sender.exists) return;
    sender_rewind(&channel->sender, stream->received_bytes);
    channel->sender.linked = true;
    /* The next shim lacks the EOF that the previous shim confirmed, if STATE omitted input before the EOF. */
    channel->sender.eof_acked = stream->has_seen_eof;
}

/*
 * Returns the last signal sequence number that a HELLO reports for `own_pid`, or 0 if the shim has received
 * no signal for that PID. All deputies of a process tree receive the same HELLO, so each deputy searches for
 * its own entry.
 */
static uint32_t find_signal_count(const StreamHello *hello, uint32_t own_pid) {
    for (size_t i = 0; i < hello->n_signal_counts; i++)
        if (hello->signal_counts[i]->pid == own_pid) return hello->signal_counts[i]->last_sequence;
    return 0;
}

/* Handles HELLO. A reply asks for another HELLO only if offsets are still missing. */
static void handle_hello(struct streams *streams, const struct frame *frame, uint32_t own_pid,
                         struct hello_result *result) {
    StreamHello *hello = frame->size <= MAX_HELLO_BYTES ? UNPACK(stream_hello, frame) : NULL;
    if (hello == NULL) return;
    result->last_signal_seq = find_signal_count(hello, own_pid);
    for (size_t i = 0; i < hello->n_streams; i++) handle_hello_stream(streams, hello->streams[i]);
    result->received = true;
    streams->hello_seen = true;
    streams->hello_ms = now_ms();
    if (hello->wants_reply) streams->hello_due = streams->linked;
    free_control(hello);
}

static void handle_data(struct streams *streams, struct reader *reader) {
    struct channel *channel = find_channel(streams, read_u16(reader));
    uint64_t offset = read_u64(reader);
    if (!reader->ok || channel == NULL || !channel->receiver.exists || channel->receiver.eof) return;
    if (bytes_left(reader) == 0 && !channel->operations->writes_eof_marks) return;
    receiver_accept(&channel->receiver, offset, reader->pos, bytes_left(reader));
}

/* Handles EOF, which is accepted only after all preceding data has been received. */
static void handle_eof(struct streams *streams, struct reader *reader) {
    struct channel *channel = find_channel(streams, read_u16(reader));
    uint64_t total = read_u64(reader);
    if (!reader->ok || channel == NULL || !channel->receiver.exists || channel->receiver.received != total)
        return;
    channel->receiver.eof = true;
    close_finished(channel);
}

static void handle_ack(struct streams *streams, struct reader *reader) {
    struct channel *channel = find_channel(streams, read_u16(reader));
    uint64_t offset = read_u64(reader);
    if (reader->ok && channel != NULL && channel->sender.exists)
        sender_acknowledged(&channel->sender, offset);
}

static void handle_hup(struct streams *streams, struct reader *reader) {
    struct channel *channel = find_channel(streams, read_u16(reader));
    if (reader->ok && channel != NULL) apply_hup(channel, reader);
}

bool handle_stream_frame(struct streams *streams, const struct frame *frame, uint32_t own_pid,
                         struct hello_result *result) {
    struct reader reader = make_reader(frame->payload, frame->size);
    switch (frame->type) {
    case FRAME_LINK: handle_link(streams); return true;
    case FRAME_UNLINK: unlink_streams(streams); return true;
    case FRAME_HELLO: handle_hello(streams, frame, own_pid, result); return true;
    case FRAME_DATA: handle_data(streams, &reader); return true;
    case FRAME_ACK: handle_ack(streams, &reader); return true;
    case FRAME_EOF: handle_eof(streams, &reader); return true;
    case FRAME_HUP: handle_hup(streams, &reader); return true;
    default: return false;
    }
}

void list_signal_counts(const struct streams *streams, SignalCount *counts, SignalCount **list) {
    for (int i = 0; i < streams->signal_counts_length; i++) {
        counts[i] = *CONTROL(signal_count, .pid = streams->signal_counts[i].pid,
                             .last_sequence = streams->signal_counts[i].last_seq);
        list[i] = &counts[i];
    }
}

/*
 * Returns whether this end still needs a HELLO from the peer, either the first HELLO or one that names a
 * channel on which this end may still send.
 */
static bool needs_hello(const struct streams *streams) {
    if (!streams->hello_seen) return true;
    for (int i = 0; i < streams->count; i++) {
        const struct sender *sender = &streams->channels[i].sender;
        if (sender->exists && !sender->linked && !sender->reader_closed && !sender->eof_acked) return true;
    }
    return false;
}

/*
 * Sends HELLO, and schedules the repetition of each HUP. HELLO itself must not report a closed reader,
 * because the remote agent recognizes the effects of a job's death by the frame type, and withholds those
 * frames.
 */
static void send_hello(struct streams *streams, struct connection *connection) {
    const size_t length = (size_t)streams->signal_counts_length;
    SignalCount counts[length + 1], *count_list[length + 1];
    ReceivedStream received[MAX_CHANNELS], *received_list[MAX_CHANNELS];
    StreamHello *hello = CONTROL(stream_hello, .n_signal_counts = length, .signal_counts = count_list,
                                 .streams = received_list, .wants_reply = needs_hello(streams));
    list_signal_counts(streams, counts, count_list);
    for (int i = 0; i < streams->count; i++) {
        struct receiver *receiver = &streams->channels[i].receiver;
        if (!receiver->exists) continue;
        received[i] = *CONTROL(received_stream, .channel = streams->channels[i].id,
                               .received_bytes = receiver->received, .has_seen_eof = receiver->eof);
        received_list[hello->n_streams++] = &received[i];
        receiver->hup_sent = false;
    }
    queue_control(connection, FRAME_HELLO, hello);
    streams->hello_due = false;
}

static void send_offset_frame(struct connection *connection, enum frame_type type, uint16_t id,
                              uint64_t value) {
    unsigned char payload[10];
    write_u64(write_u16(payload, id), value);
    queue_frame(connection, type, payload, sizeof payload, NULL, 0);
}

static void send_ack_and_hup(struct channel *channel, struct connection *connection) {
    struct receiver *receiver = &channel->receiver;
    if (!receiver->exists) return;
    if (is_ack_due(receiver)) {
        send_offset_frame(connection, FRAME_ACK, channel->id, ack_offset(receiver));
        receiver->ack_due = false;
        receiver->unacknowledged = 0;
    }
    if (receiver->reader_closed && !receiver->hup_sent) send_hup(channel, connection);
    receiver->hup_sent = receiver->reader_closed;
}

/*
 * Sends one DATA frame from the current send offset, up to the next EOF mark (Ctrl-D). A mark is sent as an
 * empty DATA frame.
 */
static void send_data(struct channel *channel, struct connection *connection) {
    struct sender *sender = &channel->sender;
    unsigned char head[10];
    size_t offset = (size_t)(sender->sent - sender->base), size = 0;
    const unsigned char *data = ring_span(&sender->ring, offset, &size);
    if (size > DATA_MAX_BYTES) size = DATA_MAX_BYTES;
    if (sendable_end(sender) - sender->sent < size) size = (size_t)(sendable_end(sender) - sender->sent);
    if (sender->marks.count > 0 && sender->marks.offsets[0] <= sender->sent) {
        size = 0;
        drop_first_eof_mark(&sender->marks);
    } else if (sender->marks.count > 0 && sender->marks.offsets[0] - sender->sent < size) {
        size = (size_t)(sender->marks.offsets[0] - sender->sent);
    }
    write_u64(write_u16(head, channel->id), sender->sent);
    queue_frame(connection, FRAME_DATA, head, sizeof head, data, size);
    sender->sent += size;
}

/* Sends whole lines for a pipe that other processes also write to. Returns whether anything was sent. */
static bool send_lines(struct channel *channel, struct connection *connection) {
    static unsigned char lines[LINES_MAX_BYTES];
    unsigned char head[10];
    size_t size = copy_next_lines(channel, lines, sizeof lines);
    if (size == 0) return false;
    write_u64(write_u16(head, channel->id), channel->sender.sent);
    queue_frame(connection, FRAME_DATA, head, sizeof head, lines, size);
    channel->sender.sent += size;
    return true;
}

/*
 * Returns whether to wait for more data instead of sending a partial frame, as in Nagle's algorithm (RFC
 * 896). The agents spend more CPU time per frame than per byte. Only a stream with a full frame's worth of
 * unacknowledged data waits, so the reader never runs dry without causing the ACK that ends the wait.
 */
static bool awaits_full_frame(const struct channel *channel) {
    const struct sender *sender = &channel->sender;
    return channel->kind != KIND_TTY && !sender->eof && sender->sent - sender->base >= DATA_MAX_BYTES &&
           sendable_end(sender) < sender->sent + DATA_MAX_BYTES;
}

/* Sends the channel's next DATA or EOF frame. Returns whether anything was sent. */
static bool send_channel(struct channel *channel, struct connection *connection) {
    struct sender *sender = &channel->sender;
    if (!sender->exists || sender->reader_closed || !sender->linked) return false;
    if (sender->sent < sendable_end(sender) && keeps_lines(channel)) return send_lines(channel, connection);
    if (awaits_full_frame(channel)) return false;
    if (sender->sent < sendable_end(sender) || sender->marks.count > 0) {
        send_data(channel, connection);
        return true;
    }
    if (!sender->eof || sender->eof_sent || sender->eof_acked || sender->sent < sender_end(sender))
        return false;
    send_offset_frame(connection, FRAME_EOF, channel->id, sender_end(sender));
    sender->eof_sent = true;
    return true;
}

void send_streams(struct streams *streams, struct connection *connection) {
    if (!is_connected(connection) || !streams->linked || !streams->ready) return;
    /* Data waits for the call after a HELLO, because the caller holds back earlier events until may_send().
     */
    const bool may_send_data = may_send(streams);
    if (streams->hello_due) send_hello(streams, connection);
    for (int i = 0; i < streams->count; i++) send_ack_and_hup(&streams->channels[i], connection);
    if (!may_send_data) return;
    /* Serve the channels round-robin, so that an endless stream cannot starve the other streams. */
    for (int idle_count = 0; idle_count < streams->count && can_queue_more(connection);
         streams->next = (streams->next + 1) % streams->count)
        idle_count = send_channel(&streams->channels[streams->next], connection) ? 0 : idle_count + 1;
}
