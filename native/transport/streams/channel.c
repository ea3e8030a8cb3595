/*
 * A channel relays one byte stream in each direction between a local descriptor and a peer on another node.
 * This module implements the offsets, the flow control window and the closing of each direction. The
 * channel's operations determine how the descriptor is read and written. krg-deputy, krg-shim and
 * krg-netproxy use this code.
 */
#include "transport/streams/channel.h"

#include "transport/streams/shared-pipes.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>

static const size_t MIN_READ_BYTES = 4096, MAX_READ_BYTES = 65536;

static ssize_t plain_read(struct channel *channel, void *buffer, size_t size) {
    return fdio_read(&channel->io, buffer, size);
}

static ssize_t plain_write(struct channel *channel, const void *buffer, size_t size) {
    return fdio_write(&channel->io, buffer, size);
}

const struct channel_operations plain_operations = {.read = plain_read, .write = plain_write};

bool parse_kind(const char *text, enum channel_kind *kind) {
    static const char *const names[] = {
        [KIND_PIPE] = "pipe", [KIND_SOCK] = "sock", [KIND_TTY] = "tty", [KIND_FILE] = "file"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (strcmp(text, names[i]) != 0) continue;
        *kind = (enum channel_kind)i;
        return true;
    }
    return false;
}

bool parse_directions(const char *text, int *directions) {
    if (strcmp(text, "in") == 0) *directions = DIRECTION_IN;
    else if (strcmp(text, "out") == 0) *directions = DIRECTION_OUT;
    else if (strcmp(text, "io") == 0) *directions = DIRECTION_IN | DIRECTION_OUT;
    else return false;
    return true;
}

void add_eof_mark(struct eof_marks *marks, uint64_t offset) {
    if (marks->count < MAX_EOF_MARKS) marks->offsets[marks->count++] = offset;
}

void drop_first_eof_mark(struct eof_marks *marks) {
    marks->count--;
    memmove(marks->offsets, marks->offsets + 1, (size_t)marks->count * sizeof *marks->offsets);
}

void sender_acknowledged(struct sender *sender, uint64_t offset) {
    if (offset <= sender->base || offset > sender_end(sender)) return;
    replay_record_input(sender->replay, &sender->ring, (size_t)(offset - sender->base));
    drop_sent(sender, (size_t)(offset - sender->base));
    sender->base = offset;
    if (sender->sent < offset) sender->sent = offset;
}

void sender_rewind(struct sender *sender, uint64_t offset) {
    sender->sent = offset < sender->base ? sender->base : offset;
    if (sender->sent > sender_end(sender)) sender->sent = sender_end(sender);
    sender->eof_sent = false;
}

void receiver_accept(struct receiver *receiver, uint64_t offset, const unsigned char *data, size_t size) {
    if (receiver->reader_closed || offset > receiver->received) return;
    if (receiver->max_queued_bytes > 0 && receiver->ring.length > receiver->max_queued_bytes) return;
    receiver->arrivals++;
    if (size == 0 && offset == receiver->received) add_eof_mark(&receiver->marks, offset);
    uint64_t duplicate_bytes = receiver->received - offset;
    if (duplicate_bytes >= size) return;
    data += duplicate_bytes;
    size -= (size_t)duplicate_bytes;
    size_t repeated = replay_filter_output(receiver->replay, receiver->received, data, size);
    ring_append(&receiver->ring, data + repeated, size - repeated);
    receiver->received += size;
    receiver->ack_due |= repeated > 0 || has_held_output(receiver);
}

static bool sender_done(const struct channel *channel) {
    return !channel->sender.exists || channel->sender.eof || channel->sender.reader_closed;
}

static bool receiver_done(const struct channel *channel) {
    const struct receiver *receiver = &channel->receiver;
    return !receiver->exists || receiver->reader_closed ||
           (receiver->eof && receiver->ring.length == 0 && receiver->marks.count == 0);
}

/*
 * close(2) does not affect other processes that hold the same socket, but shutdown(2) does. The write side is
 * always shut down, because the program at the other end requested that. The read side is shut down only if
 * the socket is private to this process.
 */
void close_finished(struct channel *channel) {
    if (channel->io.fd < 0 || channel->kind == KIND_FILE) return;
    if (receiver_done(channel) && channel->operations->end_output != NULL)
        channel->operations->end_output(channel);
    if (sender_done(channel) && receiver_done(channel)) {
        fdio_close(&channel->io);
    } else if (channel->io.socket && channel->sender.reader_closed && !channel->shares_description) {
        shutdown(channel->io.fd, SHUT_RD);
    } else if (channel->io.socket && receiver_done(channel) && channel->receiver.eof) {
        shutdown(channel->io.fd, SHUT_WR);
    }
}

void stop_sender(struct channel *channel) {
    struct sender *sender = &channel->sender;
    if (!sender->exists || sender->reader_closed) return;
    replay_record_input(sender->replay, &sender->ring, (size_t)(sender->sent - sender->base));
    drop_sent(sender, (size_t)(sender->sent - sender->base));
    ring_drop(&sender->ring, sender->ring.length);
    sender->base = sender->sent;
    sender->reader_closed = true;
    close_finished(channel);
}

void stop_receiver(struct channel *channel) {
    struct receiver *receiver = &channel->receiver;
    if (!receiver->exists || receiver->reader_closed) return;
    collect_unread(channel);
    ring_drop(&receiver->ring, receiver->ring.length);
    receiver->marks.count = 0;
    receiver->reader_closed = true;
    close_finished(channel);
}

void close_channel(struct channel *channel) {
    channel->sender.eof = true;
    channel->receiver.reader_closed = true;
    close_finished(channel);
}

/*
 * At least two bytes of the window must be free, because a pty in packet mode cannot be read into a single
 * byte.
 */
static bool wants_read(const struct channel *channel) {
    return !sender_done(channel) && !channel->read_paused && channel->sender.ring.length + 1 < WINDOW_BYTES &&
           demanded_bytes(&channel->sender) > 0 && !is_replay_full(channel->sender.replay);
}

static bool wants_write(const struct channel *channel) {
    return !receiver_done(channel) && !channel->write_paused &&
           (writable_bytes(&channel->receiver) > 0 || channel->receiver.marks.count > 0);
}

/*
 * Returns whether poll(2) can detect that the local reader is gone. A terminal loses its reader only through
 * a hangup, which a read reports, and a pty that has not been opened yet looks hung up. A named pipe without
 * a reader may get a reader before the next write, so only the write can tell.
 */
static bool watches_reader(const struct channel *channel) {
    return !receiver_done(channel) && channel->kind != KIND_TTY && !channel->io.named_pipe;
}

struct pollfd channel_poll(const struct channel *channel) {
    struct pollfd poll_entry = {.fd = -1, .events = 0};
    if (channel->io.fd < 0 || channel->kind == KIND_FILE) return poll_entry;
    if (wants_read(channel)) poll_entry.events |= POLLIN;
    if (wants_write(channel)) poll_entry.events |= POLLOUT;
    if (poll_entry.events != 0 || watches_reader(channel)) poll_entry.fd = fdio_poll_fd(&channel->io);
    return poll_entry;
}

static void record_error(struct channel *channel) {
    channel->failed = true;
    if (channel->io.regular) channel->file_error = errno;
}

/* Performs one read. Returns false if no more data is available now. */
static bool read_once(struct channel *channel, size_t max_bytes) {
    struct sender *sender = &channel->sender;
    size_t span;
    ring_reserve(&sender->ring, 1);
    unsigned char *to = ring_free_span(&sender->ring, &span);
    size_t space = span < max_bytes ? span : max_bytes;
    ssize_t count = channel->operations->read(channel, to, space);
    if (count > 0) {
        ring_commit(&sender->ring, (size_t)count);
        clear_demand(sender);
        return !channel->read_drains || (size_t)count == space;
    }
    if (count < 0 && (errno == EAGAIN || errno == EINTR)) return false;
    sender->eof = true;
    if (count < 0) record_error(channel);
    return false;
}

/*
 * Returns whether the socket's peer has closed, which ends both directions. A shutdown(2) ends only one
 * direction.
 */
static bool is_hung_up(const struct channel *channel) {
    struct pollfd state = {.fd = channel->io.fd};
    return channel->io.socket && poll(&state, 1, 0) == 1 && (state.revents & POLLHUP) != 0;
}

/*
 * Reserves buffer space for the next read. The space grows with the capacity that the queue has needed so
 * far. A demand-driven read gets space for the whole request, up to MAX_READ_BYTES.
 */
static void reserve_read_buffer(struct sender *sender, size_t requested) {
    size_t max_bytes = sender->demand_driven ? MAX_READ_BYTES : sender->ring.capacity;
    if (max_bytes < MIN_READ_BYTES) max_bytes = MIN_READ_BYTES;
    if (max_bytes > MAX_READ_BYTES) max_bytes = MAX_READ_BYTES;
    ring_reserve(&sender->ring, requested < max_bytes ? requested : max_bytes);
}

static size_t max_size(size_t a, size_t b) {
    return a > b ? a : b;
}

void channel_read(struct channel *channel, size_t max_bytes) {
    struct sender *sender = &channel->sender;
    while (!sender_done(channel) && !channel->read_paused && sender->ring.length < max_bytes &&
           demanded_bytes(sender) > 0) {
        size_t space = max_bytes - sender->ring.length, demanded = demanded_bytes(sender);
        if (sender->by_line) demanded = max_size(demanded, peek_line_length(channel));
        if (space > demanded) space = demanded;
        reserve_read_buffer(sender, space);
        if (!read_once(channel, space)) break;
    }
    if (sender->eof && is_hung_up(channel)) stop_receiver(channel);
    close_finished(channel);
}

static void channel_write(struct channel *channel) {
    struct receiver *receiver = &channel->receiver;
    while (wants_write(channel)) {
        size_t size;
        const unsigned char *data = ring_span(&receiver->ring, 0, &size);
        if (size > writable_bytes(receiver)) size = writable_bytes(receiver);
        ssize_t count = channel->operations->write(channel, data, size);
        if (count < 0 && errno == EINTR) continue;
        if (count < 0 && errno != EAGAIN) {
            record_error(channel);
            stop_receiver(channel);
        }
        if (count <= 0) break;
        ring_drop(&receiver->ring, (size_t)count);
        receiver->unacknowledged += (size_t)count;
    }
    close_finished(channel);
}

/* When no reader remains, a pipe reports POLLERR and a socket reports POLLHUP. */
static bool is_reader_gone(const struct channel *channel, short events) {
    if (!watches_reader(channel) || channel->io.fd < 0) return false;
    return (events & (POLLERR | POLLNVAL)) != 0 || (channel->io.socket && (events & POLLHUP) != 0);
}

void channel_work(struct channel *channel, short events) {
    if (channel->io.fd < 0) return;
    short broken = events & (POLLERR | POLLHUP | POLLNVAL);
    if (wants_write(channel) && ((events & POLLOUT) != 0 || broken != 0)) channel_write(channel);
    if (channel->io.fd >= 0 && wants_read(channel) && ((events & POLLIN) != 0 || broken != 0))
        channel_read(channel, WINDOW_BYTES);
    if (is_reader_gone(channel, events)) stop_receiver(channel);
}
