/*
 * Creates the local ends of the shim's channels, and hands their state over when the guest migrates again.
 *
 * The shim is the parent of a migrated process tree (the guest) on the remote node. A channel is a pipe,
 * socket or terminal that the shim relays to the home node, or a shared file (offset-keeper.h).
 * The shim keeps one end of each pipe, socket and terminal, and the guest gets the other end. The plan
 * (plan.h) lists the channels, as the agent sent them in the PLAN and START frames.
 */
#include "guests/shim/channel-ends.h"

#include "base/agent/control.h"
#include "base/system/errors.h"
#include "guests/shim/guest-proc.h"
#include "guests/shim/monitor-calls.h"
#include "guests/shim/offset-keeper.h"
#include "guests/shim/socket-ends.h"
#include "migration/common/root-opened-file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/* A deputy that obeys the window can cause less: the window plus a drained pipe (UNREAD_MAX_BYTES). */
static const size_t MAX_QUEUED_INPUT_BYTES = 4 << 20;

static int make_pipe(struct channel *channel) {
    static struct channel_operations operations;
    int pair[2];
    if (pipe2(pair, O_CLOEXEC) != 0) {
        fail("cannot create a pipe: %s", strerror(errno));
        return -1;
    }
    bool reads = channel->directions == DIRECTION_IN;
    fdio_adopt(&channel->io, reads ? pair[1] : pair[0]);
    operations = plain_operations;
    operations.open_reader = monitor_open_guest_end;
    channel->operations = &operations;
    return reads ? pair[0] : pair[1];
}

static int make_terminal(struct ends *ends, struct channel *channel, const struct planned_channel *planned) {
    if (ends->pty.channel != NULL) {
        fail("a process tree can have at most one terminal");
        return -1;
    }
    if (planned->has_terminal) return pty_create(&ends->pty, channel, &planned->size, &planned->settings);
    return pty_create(&ends->pty, channel, NULL, NULL);
}

static int make_end(struct ends *ends, struct channel *channel, const struct planned_channel *planned,
                    const char *sandbox_holder) {
    switch (planned->kind) {
    case KIND_PIPE:
        if (planned->directions != (DIRECTION_IN | DIRECTION_OUT)) return make_pipe(channel);
        fail("channel %u: a pipe cannot be bidirectional", planned->id);
        return -1;
    case KIND_SOCK: return make_socket(channel, sandbox_holder);
    default: return make_terminal(ends, channel, planned);
    }
}

static bool open_files(struct ends *ends, const struct plan *plan) {
    for (size_t i = 0; i < plan->root_opened_count; i++) {
        int fd = reopen_root_opened(plan->root_opened[i], plan->criu.sandbox_holder);
        if (fd < 0) return false;
        ends->guest_ends[ends->count++] = (struct guest_end){.fd = fd, .target_fd = plan->root_opened[i]->fd};
    }
    return true;
}

bool make_ends(struct ends *ends, const struct plan *plan, struct streams *streams) {
    int files[MAX_CHANNELS];
    memset(files, -1, sizeof files);
    if (plan->files_address != NULL && !receive_shared_files(plan, files)) return false;
    for (int i = 0; i < plan->channel_count; i++) {
        const struct planned_channel *planned = &plan->channels[i];
        struct guest_end *end = &ends->guest_ends[ends->count];
        struct stat status;
        struct channel *channel =
            add_channel(streams, planned->id, planned->kind, planned->directions, DIRECTION_OUT);
        if (channel == NULL) return fail("channel %u: too many channels", planned->id);
        channel->shared = planned->shared;
        channel->receiver.max_queued_bytes = MAX_QUEUED_INPUT_BYTES;
        *end = (struct guest_end){.fd = -1, .target_fd = -1};
        ends->count++;
        if (planned->fd == CLOSED_BY_GUEST) {
            close_channel(channel);
            continue;
        }
        if (planned->kind == KIND_FILE) {
            /* On a remote node, the guest has no end, and opens the file by path. */
            if (files[planned->id] >= 0)
                *end = (struct guest_end){.fd = files[planned->id], .target_fd = planned->fd};
            continue;
        }
        end->fd = make_end(ends, channel, planned, plan->criu.sandbox_holder);
        if (end->fd < 0) return false;
        end->target_fd = planned->fd;
        if (fstat(end->fd, &status) != 0) continue;
        end->device = status.st_dev;
        end->inode = status.st_ino;
    }
    return open_files(ends, plan);
}

bool place_ends(const struct ends *ends) {
    int first_free_fd = 3, copies[MAX_CHANNELS + MAX_ROOT_OPENED];
    for (int i = 0; i < ends->count; i++)
        if (ends->guest_ends[i].target_fd >= first_free_fd) first_free_fd = ends->guest_ends[i].target_fd + 1;
    /*
     * First copy every descriptor above the target numbers, so that dup2 cannot overwrite a descriptor that
     * is still needed.
     */
    for (int i = 0; i < ends->count; i++) {
        if (ends->guest_ends[i].fd < 0) continue;
        copies[i] = fcntl(ends->guest_ends[i].fd, F_DUPFD_CLOEXEC, first_free_fd);
        if (copies[i] < 0) return false;
    }
    for (int i = 0; i < ends->count; i++)
        if (ends->guest_ends[i].fd >= 0 && dup2(copies[i], ends->guest_ends[i].target_fd) < 0) return false;
    return true;
}

void close_guest_ends(struct ends *ends) {
    for (int i = 0; i < ends->count; i++) {
        if (ends->guest_ends[i].fd >= 0) close(ends->guest_ends[i].fd);
        ends->guest_ends[i].fd = -1;
    }
}

void chown_ends(const struct ends *ends, const struct streams *streams, uint32_t pid) {
    uid_t user;
    gid_t group;
    if (!read_process_owner(pid, &user, &group)) return;
    for (int i = 0; i < streams->count; i++) {
        const struct channel *channel = &streams->channels[i];
        /* A failure only means that the program cannot reopen its pipe through /proc. */
        if (channel->kind == KIND_PIPE && channel->io.fd >= 0 && fchown(channel->io.fd, user, group) != 0)
            continue;
    }
    if (ends->pty.channel == NULL) return;
    int slave = pty_open_slave(&ends->pty, O_RDWR);
    if (slave < 0) return;
    if (fchown(slave, user, (gid_t)-1) == 0) fchmod(slave, 0620);
    close(slave);
}

size_t drain_unread(struct ends *ends, struct channel *channel, unsigned char *buffer, size_t size) {
    size_t length = 0;
    if (channel->io.fd < 0) return 0;
    if (channel->kind == KIND_TTY) return pty_drain_unread(&ends->pty, buffer, size);
    bool socket = channel->kind == KIND_SOCK;
    int fd = monitor_open_guest_end(channel);
    if (fd < 0) return 0;
    while (length < size) {
        ssize_t count = socket ? recv(fd, buffer + length, size - length, MSG_DONTWAIT)
                               : read(fd, buffer + length, size - length);
        if (count <= 0) break;
        length += (size_t)count;
    }
    close(fd);
    return length;
}

/*
 * STATE frames. When the guest migrates onward, this shim drains the guest's pipes and sends the buffered
 * data and the offsets to the next shim, which refills new pipes.
 */

/* The default maximum size of a pipe (fs.pipe-max-size). Socket buffers are smaller. */
static const size_t UNREAD_MAX_BYTES = 1 << 20;
/* The maximum data per direction in one STATE frame. */
static const size_t PIECE_MAX_BYTES = 400000;

/* Returns how many bytes at the end of the ring were never written, so that the deputy still has them. */
static size_t retransmittable_bytes(const struct receiver *receiver) {
    uint64_t bytes = receiver->received - receiver->drained_end;
    return bytes < receiver->ring.length ? (size_t)bytes : receiver->ring.length;
}

static void drain_input(struct ends *ends, struct channel *channel, unsigned char *buffer) {
    size_t size = drain_unread(ends, channel, buffer, UNREAD_MAX_BYTES);
    channel->receiver.drained_end = channel->receiver.received - retransmittable_bytes(&channel->receiver);
    ring_prepend(&channel->receiver.ring, buffer, size);
}

void drain_streams(struct ends *ends, struct streams *streams) {
    unsigned char *buffer = malloc(UNREAD_MAX_BYTES);
    if (buffer == NULL) kill_self();
    for (int i = 0; i < streams->count; i++) {
        struct channel *channel = &streams->channels[i];
        /*
         * Drain the output first, because draining a terminal's input briefly takes the foreground away from
         * the guest.
         */
        channel->read_paused = false;
        if (channel->sender.exists) channel_read(channel, channel->sender.ring.length + UNREAD_MAX_BYTES);
        if (channel->kind == KIND_TTY) pty_flush_pending_cr(&ends->pty);
        if (channel->receiver.exists && !channel->receiver.reader_closed) drain_input(ends, channel, buffer);
    }
    free(buffer);
}

/* Returns the next contiguous piece of the first `length` bytes of `ring`, and advances `*done` past it. */
static ProtobufCBinaryData next_piece(const struct ring *ring, size_t length, size_t *done) {
    size_t size = 0;
    const unsigned char *data = *done < length ? ring_span(ring, *done, &size) : NULL;
    if (size > length - *done) size = length - *done;
    if (size > PIECE_MAX_BYTES) size = PIECE_MAX_BYTES;
    *done += size;
    return control_bytes(size > 0 ? data : (const unsigned char *)"", size);
}

static void send_channel_state(struct connection *connection, const struct channel *channel) {
    const struct sender *sender = &channel->sender;
    const struct receiver *receiver = &channel->receiver;
    /*
     * STATE carries only the input that was drained from a guest's end, now or at an earlier dump. The home
     * node retransmits any later input, and must then retransmit the EOF too.
     */
    const size_t drained = receiver->ring.length - retransmittable_bytes(receiver);
    BufferedData *input =
        CONTROL(buffered_data, .is_writer_closed = receiver->eof && drained == receiver->ring.length,
                .is_reader_closed = receiver->reader_closed);
    BufferedData *output =
        CONTROL(buffered_data, .is_writer_closed = sender->eof, .is_reader_closed = sender->reader_closed);
    size_t input_done = 0, output_done = 0;
    do {
        input->offset = written_bytes(receiver) + input_done;
        input->data = next_piece(&receiver->ring, drained, &input_done);
        output->offset = sender->base + output_done;
        output->data = next_piece(&sender->ring, sender->ring.length, &output_done);
        queue_control(connection, FRAME_STATE,
                      CONTROL(channel_state, .channel = channel->id, .input = input, .output = output));
    } while (input_done < drained || output_done < sender->ring.length);
}

void send_state(struct relay *relay) {
    const struct streams *streams = &relay->streams;
    const size_t length = (size_t)streams->signal_counts_length;
    SignalCount counts[length + 1], *list[length + 1];
    for (int i = 0; i < streams->count; i++)
        if (streams->channels[i].kind != KIND_FILE)
            send_channel_state(&relay->connection, &streams->channels[i]);
    list_signal_counts(streams, counts, list);
    queue_control(&relay->connection, FRAME_STATE_END,
                  CONTROL(signal_counts, .n_counts = length, .counts = list));
}

void store_state_frame(struct saved_state *saved, const struct frame *frame) {
    unsigned char *data = realloc(saved->data, saved->size + FRAME_HEADER_BYTES + frame->size);
    if (data == NULL) kill_self();
    write_bytes(write_u8(write_u32(data + saved->size, (uint32_t)frame->size), frame->type), frame->payload,
                frame->size);
    saved->data = data;
    saved->size += FRAME_HEADER_BYTES + frame->size;
}

/*
 * A channel that is in STATE but not in the plan has been closed by the guest. The channel is added without a
 * descriptor, because the home node may still be waiting for its output.
 */
static struct channel *find_or_add(struct streams *streams, uint16_t id) {
    struct channel *channel = find_channel(streams, id);
    if (channel != NULL) return channel;
    channel = add_channel(streams, id, KIND_PIPE, DIRECTION_IN | DIRECTION_OUT, DIRECTION_OUT);
    if (channel == NULL) return NULL;
    close_channel(channel);
    return channel;
}

static void apply_input(struct receiver *receiver, const BufferedData *input) {
    receiver->received = receiver->drained_end = input->offset + input->data.len;
    receiver->eof = input->is_writer_closed;
    if (input->is_reader_closed) receiver->reader_closed = true;
    if (receiver->exists && !receiver->reader_closed && input->data.len > 0)
        ring_append(&receiver->ring, input->data.data, input->data.len);
}

static void apply_output(struct sender *sender, const BufferedData *output) {
    sender->reader_closed = output->is_reader_closed;
    if (output->is_writer_closed) sender->eof = true;
    if (!sender->exists || sender->reader_closed) return;
    /* The first frame of a channel sets the base offset, and later frames append data. */
    if (sender->ring.length == 0) sender->base = sender->sent = output->offset;
    if (output->data.len > 0) ring_append(&sender->ring, output->data.data, output->data.len);
}

static bool apply_channel_state(struct streams *streams, const struct frame *frame) {
    ChannelState *state = UNPACK(channel_state, frame);
    if (state == NULL) return false;
    struct channel *channel =
        state->channel > UINT16_MAX ? NULL : find_or_add(streams, (uint16_t)state->channel);
    if (channel != NULL) {
        apply_input(&channel->receiver, state->input);
        apply_output(&channel->sender, state->output);
    }
    free_control(state);
    return channel != NULL || fail("STATE has too many channels");
}

static bool apply_signal_counts(struct streams *streams, const struct frame *frame) {
    SignalCounts *message = UNPACK(signal_counts, frame);
    if (message == NULL) return false;
    const bool fits = message->n_counts <= (size_t)(MAX_SIGNAL_COUNTS - streams->signal_counts_length);
    for (size_t i = 0; fits && i < message->n_counts; i++)
        streams->signal_counts[streams->signal_counts_length++] = (struct signal_count){
            .pid = message->counts[i]->pid, .last_seq = message->counts[i]->last_sequence};
    free_control(message);
    return fits || fail("STATE has too many processes");
}

bool apply_state(struct saved_state *saved, struct streams *streams) {
    struct reader all = saved->data == NULL ? (struct reader){0} : make_reader(saved->data, saved->size);
    bool ok = true;
    while (ok && bytes_left(&all) > 0) {
        struct frame frame = {.size = read_u32(&all)};
        frame.type = read_u8(&all);
        frame.payload = read_bytes(&all, frame.size);
        ok = frame.type == FRAME_STATE ? apply_channel_state(streams, &frame)
                                       : apply_signal_counts(streams, &frame);
    }
    free(saved->data);
    *saved = (struct saved_state){NULL, 0};
    for (int i = 0; i < streams->count; i++) close_finished(&streams->channels[i]);
    return ok;
}
