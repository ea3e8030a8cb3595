/*
 * Special handling of relayed pipes that a migrated process shares with other processes on its home node. The
 * deputy (the relay at home) and the shim (the relay on the remote node) both use this code.
 *
 * Output is written in whole lines, so that the lines of several writers do not interleave. Input that the
 * migrated process leaves unread is returned to the pipe for the other readers.
 */
#include "transport/streams/shared-pipes.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* Returns the length up to and including the last newline, or 0 if there is no newline. */
static size_t complete_lines_length(const unsigned char *bytes, size_t size) {
    const unsigned char *newline = memrchr(bytes, '\n', size);
    return newline == NULL ? 0 : (size_t)(newline - bytes) + 1;
}

static size_t min_size(size_t a, size_t b) {
    return a < b ? a : b;
}

static bool has_unread_bytes(const struct channel *channel) {
    int unread = 0;
    return channel->io.fd >= 0 && ioctl(channel->io.fd, FIONREAD, &unread) == 0 && unread > 0;
}

size_t copy_next_lines(const struct channel *channel, unsigned char *lines, size_t size) {
    const struct sender *sender = &channel->sender;
    size_t length = min_size((size_t)(sender_end(sender) - sender->sent), size);
    ring_copy(&sender->ring, (size_t)(sender->sent - sender->base), lines, length);
    size_t complete_length = complete_lines_length(lines, length);
    if (complete_length > 0) return complete_length;
    /*
     * Wait for the rest of the line if the pipe has more data. A line of PIPE_BUF bytes or more could
     * interleave without migration too.
     */
    return length < PIPE_BUF && has_unread_bytes(channel) ? 0 : length;
}

static ssize_t read_plain(struct channel *channel, void *buffer, size_t size) {
    return fdio_read(&channel->io, buffer, size);
}

static ssize_t write_lines(struct channel *channel, const void *buffer, size_t size) {
    unsigned char piece[PIPE_BUF];
    const struct ring *ring = &channel->receiver.ring;
    (void)buffer; /* `buffer` ends where the ring wraps around, not at a line boundary */
    size = min_size(writable_bytes(&channel->receiver), sizeof piece);
    ring_copy(ring, 0, piece, size);
    size_t complete_length = complete_lines_length(piece, size);
    return fdio_write(&channel->io, piece, complete_length > 0 ? complete_length : size);
}

const struct channel_operations line_operations = {.read = read_plain, .write = write_lines};

size_t peek_line_length(const struct channel *channel) {
    unsigned char bytes[PIPE_BUF];
    int ends[2];
    ssize_t size = 0;
    if (channel->io.socket || pipe2(ends, O_CLOEXEC) != 0) return 0;
    if (tee(channel->io.fd, ends[1], sizeof bytes, SPLICE_F_NONBLOCK) > 0)
        size = read(ends[0], bytes, sizeof bytes);
    close(ends[0]);
    close(ends[1]);
    const unsigned char *newline = size > 0 ? memchr(bytes, '\n', (size_t)size) : NULL;
    return newline == NULL ? 0 : (size_t)(newline - bytes) + 1;
}

/*
 * Return of unread shared input. When the migrated process closes the pipe, the shim sends the unread bytes
 * in the HUP frame ("the reader has closed"), and the deputy writes as many bytes back into the original
 * pipe. The deputy takes those bytes from its own history, because the next reader may be an unconfined
 * shell.
 */

/* A pipe holds no more than MAX_UNREAD_BYTES, unless root has enlarged the pipe. */
enum { MAX_UNREAD_BYTES = 1 << 20, READ_CHUNK_BYTES = 65536 };

bool is_shared_input(const struct channel *channel) {
    return channel->shared && channel->kind == KIND_PIPE && channel->directions == DIRECTION_IN &&
           channel->io.fd >= 0;
}

static void read_all(int fd, struct ring *into) {
    static unsigned char bytes[READ_CHUNK_BYTES];
    ssize_t count;
    while (into->length < MAX_UNREAD_BYTES && (count = read(fd, bytes, sizeof bytes)) > 0)
        ring_append(into, bytes, (size_t)count);
}

static void append_ring(struct ring *to, const struct ring *from, size_t offset) {
    size_t size;
    for (; offset < from->length; offset += size) {
        const unsigned char *bytes = ring_span(from, offset, &size);
        ring_append(to, bytes, size);
    }
}

void drop_sent(struct sender *sender, size_t size) {
    struct ring *history = &sender->history, sent = sender->ring;
    sent.length = min_size(size, sent.length);
    if (sender->keeps_history) append_ring(history, &sent, 0);
    if (history->length > MAX_UNREAD_BYTES) ring_drop(history, history->length - MAX_UNREAD_BYTES);
    ring_drop(&sender->ring, sent.length);
}

void collect_unread(struct channel *channel) {
    struct receiver *receiver = &channel->receiver;
    if (!is_shared_input(channel) || !receiver->exists || channel->operations->open_reader == NULL) return;
    int fd = channel->operations->open_reader(channel);
    if (fd < 0) return;
    read_all(fd, &receiver->unread);
    close(fd);
    append_ring(&receiver->unread, &receiver->ring, 0);
}

void send_hup(const struct channel *channel, struct connection *connection) {
    unsigned char head[10];
    const struct ring *unread = &channel->receiver.unread;
    size_t size = 0;
    const unsigned char *bytes = unread->length > 0 ? ring_span(unread, 0, &size) : NULL;
    /* An oversized frame would break every connection that tried to carry the frame. */
    size = min_size(size, FRAME_MAX_BYTES - 1 - sizeof head);
    write_u64(write_u16(head, channel->id), channel->receiver.received);
    /* `bytes` covers the whole ring: nothing is ever removed from this ring, so it never wraps. */
    queue_frame(connection, FRAME_HUP, head, sizeof head, bytes, size);
}

/*
 * Writes the whole ring, and enlarges the pipe instead of blocking. Another writer may fill the pipe
 * concurrently, and waiting could deadlock with a reader that waits for this process.
 */
static void write_all(int fd, const struct ring *from) {
    size_t size;
    for (size_t offset = 0; offset < from->length;) {
        const unsigned char *bytes = ring_span(from, offset, &size);
        ssize_t count = write(fd, bytes, size);
        if (count > 0) offset += (size_t)count;
        else if (fcntl(fd, F_SETPIPE_SZ, 2 * fcntl(fd, F_GETPIPE_SZ)) < 0) return;
    }
}

/*
 * If the pipe is full, a writer is probably blocked on the pipe. That writer's data would arrive after
 * push_back_unread() has emptied the pipe and before it refills the pipe, and thus out of order. Unread input
 * is therefore not returned to a full pipe.
 */
static bool is_writable(int fd) {
    struct pollfd state = {.fd = fd, .events = POLLOUT};
    return poll(&state, 1, 0) == 1 && (state.revents & POLLOUT) != 0;
}

static void push_back_unread(const struct channel *channel, struct reader *unread) {
    const struct sender *sender = &channel->sender;
    uint64_t received = read_u64(unread);
    if (!unread->ok || !is_shared_input(channel) || !sender->exists || sender->reader_closed ||
        received < sender->base || received > sender_end(sender))
        return;
    struct ring all = {0};
    append_ring(&all, &sender->history, 0);
    append_ring(&all, &sender->ring, 0);
    /* Keep the unread bytes, and the bytes that the deputy had read but the shim had not received. */
    size_t received_bytes = sender->history.length + (size_t)(received - sender->base);
    ring_drop(&all, received_bytes - min_size(bytes_left(unread), received_bytes));
    /* A regular file still contains the data, so seeking back is enough. */
    if (channel->io.regular) {
        lseek(channel->io.fd, -(off_t)all.length, SEEK_CUR);
        free(all.data);
        return;
    }
    int writing = all.length == 0 ? -1 : reopen_nonblocking(channel->io.fd, FDIO_WRITE);
    int reading = writing < 0 ? -1 : reopen_nonblocking(channel->io.fd, FDIO_READ);
    if (reading >= 0 && is_writable(writing)) {
        read_all(reading, &all); /* the pipe's current contents belong after the returned bytes */
        write_all(writing, &all);
    }
    if (reading >= 0) close(reading);
    if (writing >= 0) close(writing);
    free(all.data);
}

void apply_hup(struct channel *channel, struct reader *unread) {
    push_back_unread(channel, unread);
    stop_sender(channel);
}
