/* Frames over one non-blocking connection, with a queue for what the socket does not take at once. The
 * format is in docs/native-protocol.md. */
#include "lib/frames.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

static const size_t INPUT_MIN_BYTES = 4096;
/* Enough for two full DATA frames; only a START or STATE needs more, and gives it back. */
static const size_t INPUT_RETAINED_BYTES = 131072;
/* Header, head and tail of a frame. */
enum { PIECES = 3 };
/* A frame with less is cheaper copied than sent by a system call of its own. */
static const size_t DIRECT_SEND_MIN_BYTES = 8192;

void connection_open(struct connection *connection, int fd) {
    connection_close(connection);
    connection->fd = fd;
}

void connection_close(struct connection *connection) {
    if (connection->fd >= 0) close(connection->fd);
    free(connection->input);
    free(connection->output.data);
    *connection = (struct connection){.fd = -1};
}

/* What the socket takes at once need not be copied into the queue. An error is met again by whoever
 * flushes. */
static size_t send_direct(const struct connection *connection, struct iovec *pieces) {
    struct msghdr message = {.msg_iov = pieces, .msg_iovlen = PIECES};
    ssize_t sent = sendmsg(connection->fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    return sent > 0 ? (size_t)sent : 0;
}

void queue_frame(struct connection *connection, enum frame_type type, const void *head, size_t head_size,
                 const void *tail, size_t tail_size) {
    unsigned char header[FRAME_HEADER_BYTES];
    struct iovec pieces[PIECES] = {
        {header, sizeof header}, {(void *)(uintptr_t)head, head_size}, {(void *)(uintptr_t)tail, tail_size}};
    if (!is_connected(connection) || connection->peer_closed) return;
    write_u8(write_u32(header, (uint32_t)(1 + head_size + tail_size)), (uint8_t)type);
    size_t sent = 0;
    if (connection->output.length == 0 && tail_size >= DIRECT_SEND_MIN_BYTES)
        sent = send_direct(connection, pieces);
    for (int i = 0; i < PIECES; i++) {
        size_t done = sent < pieces[i].iov_len ? sent : pieces[i].iov_len;
        ring_append(&connection->output, (const unsigned char *)pieces[i].iov_base + done,
                    pieces[i].iov_len - done);
        sent -= done;
    }
}

/* The other side has closed. What it said before that is still to be read, an END perhaps, so the
 * connection ends where that is read. */
static void stop_sending(struct connection *connection) {
    free(connection->output.data);
    connection->output = (struct ring){0};
    connection->peer_closed = true;
}

void flush_frames(struct connection *connection) {
    while (is_connected(connection) && connection->output.length > 0) {
        size_t size;
        const unsigned char *data = ring_span(&connection->output, 0, &size);
        ssize_t count = send(connection->fd, data, size, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (count > 0) {
            ring_drop(&connection->output, (size_t)count);
        } else if (errno == EAGAIN) {
            return;
        } else if (errno != EINTR) {
            stop_sending(connection);
        }
    }
}

/* Hands over the complete frames from the front. Returns the bytes used, or SIZE_MAX for a frame that
 * cannot be. */
static size_t dispatch_complete_frames(struct connection *connection, frame_handler *handle, void *context) {
    size_t used = 0;
    int fd = connection->fd;
    while (connection->input_length - used >= FRAME_HEADER_BYTES) {
        struct reader header = make_reader(connection->input + used, FRAME_HEADER_BYTES);
        uint32_t length = read_u32(&header);
        if (length == 0 || length > FRAME_MAX_BYTES + 1) return SIZE_MAX;
        if (connection->input_length - used < 4 + length) break;
        struct frame frame = {.type = read_u8(&header), .payload = header.pos, .size = length - 1};
        used += 4 + length;
        handle(context, &frame);
        if (connection->fd != fd) return 0; /* the handler closed it */
    }
    return used;
}

/* The bytes the buffer must hold: the whole of the frame at its front, and more while it is filled to the
 * brim. */
static size_t required_capacity(const struct connection *connection) {
    size_t required = INPUT_MIN_BYTES;
    bool is_full = connection->input_length > 0 && connection->input_length == connection->input_capacity;
    if (is_full)
        required = connection->input_capacity * 2 < INPUT_RETAINED_BYTES ? connection->input_capacity * 2
                                                                         : INPUT_RETAINED_BYTES;
    if (connection->input_length >= 4) {
        struct reader header = make_reader(connection->input, 4);
        uint32_t length = read_u32(&header);
        if (length <= FRAME_MAX_BYTES + 1 && 4 + (size_t)length > required) required = 4 + (size_t)length;
    }
    return required;
}

static void reserve_input(struct connection *connection) {
    size_t required = required_capacity(connection);
    bool too_large = connection->input_length == 0 && connection->input_capacity > INPUT_RETAINED_BYTES;
    if (connection->input_capacity >= required && connection->input_length < connection->input_capacity &&
        !too_large)
        return;
    connection->input = realloc(connection->input, required);
    if (connection->input == NULL) kill_self();
    connection->input_capacity = required;
}

/* One recv(2) and what it completes. Returns 1 to go on, 0 when nothing is left, -1 when the connection is
 * lost. */
static int receive_some(struct connection *connection, frame_handler *handle, void *context) {
    reserve_input(connection);
    size_t space = connection->input_capacity - connection->input_length;
    ssize_t count = recv(connection->fd, connection->input + connection->input_length, space, MSG_DONTWAIT);
    if (count < 0 && (errno == EAGAIN || errno == EINTR)) return 0;
    if (count <= 0) return -1;
    connection->input_length += (size_t)count;
    size_t used = dispatch_complete_frames(connection, handle, context);
    if (used == SIZE_MAX) return -1;
    if (!is_connected(connection)) return 0;
    connection->input_length -= used;
    memmove(connection->input, connection->input + used, connection->input_length);
    return (size_t)count == space;
}

bool receive_frames(struct connection *connection, frame_handler *handle, void *context) {
    /* A few rounds at most: the descriptors want their turn too. */
    for (int round = 0; round < 4 && is_connected(connection); round++) {
        int result = receive_some(connection, handle, context);
        if (result == 0) break;
        if (result > 0) continue;
        connection_close(connection);
        return false;
    }
    return true;
}

static bool read_exactly(int fd, char *bytes, size_t size) {
    while (size > 0) {
        ssize_t count = read(fd, bytes, size);
        if (count < 0 && errno == EINTR) continue;
        if (count == 0) errno = ECONNRESET;
        if (count <= 0) return false;
        bytes += count;
        size -= (size_t)count;
    }
    return true;
}

char *receive_message(int fd, size_t max_bytes, size_t *size) {
    uint32_t length;
    if (!read_exactly(fd, (char *)&length, sizeof length)) return NULL;
    errno = EMSGSIZE;
    char *message = length > max_bytes ? NULL : malloc((size_t)length + 1);
    if (message == NULL || !read_exactly(fd, message, length)) {
        free(message);
        return NULL;
    }
    message[length] = '\0';
    *size = length;
    return message;
}
