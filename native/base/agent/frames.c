/*
 * Sends and receives frames (u32 length, u8 type, payload) on a non-blocking socket, and queues output that
 * the socket does not accept immediately. The agent and krg's C programs communicate in these frames; see
 * docs/reference/native-protocol.md.
 */
#include "base/agent/frames.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

static const size_t INPUT_MIN_BYTES = 4096;
/*
 * The input buffer grows beyond this size only to hold a larger frame, such as START or STATE, and is shrunk
 * again afterwards.
 */
static const size_t INPUT_RETAINED_BYTES = 262144;
/* A frame is assembled from the header and two payload pieces, head and tail. */
enum { PIECES = 3 };
/* For a smaller payload, copying into the queue is cheaper than a separate system call. */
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

/*
 * Sends directly from the caller's buffers, to avoid a copy into the queue, and returns the number of bytes
 * sent. Errors are ignored, because flush_frames() will hit the same error.
 */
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
        if (done < pieces[i].iov_len)
            ring_append(&connection->output, (const unsigned char *)pieces[i].iov_base + done,
                        pieces[i].iov_len - done);
        sent -= done;
    }
}

/*
 * Discards all output after the peer has closed the connection. The socket stays open until receive_frames()
 * reaches end of file, because the peer's last frames may still be unread.
 */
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

/*
 * Passes each complete frame in the input buffer to `handle`. Returns the number of bytes consumed, or
 * SIZE_MAX if a frame has an invalid length.
 */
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
        if (connection->fd != fd) return 0; /* the handler closed the connection */
    }
    return used;
}

/*
 * Returns the capacity that the input buffer needs. The buffer must hold the whole first frame, and a full
 * buffer doubles up to INPUT_RETAINED_BYTES.
 */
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

/*
 * Calls recv(2) once and dispatches the completed frames. Returns 1 if more data may be waiting, 0 if not,
 * and -1 if the connection is lost.
 */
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
    /* Limit the number of reads, so that a busy connection does not starve the caller's other descriptors. */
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

bool receive_frame(int fd, size_t max_bytes, struct frame *frame) {
    static char *bytes;
    size_t size;
    free(bytes);
    bytes = receive_message(fd, max_bytes, &size);
    if (bytes == NULL) return false;
    if (size == 0) return errno = EBADMSG, false;
    *frame =
        (struct frame){.type = (uint8_t)bytes[0], .payload = (unsigned char *)bytes + 1, .size = size - 1};
    return true;
}

bool write_exactly(int fd, const void *data, size_t size) {
    const unsigned char *bytes = data;
    while (size > 0) {
        ssize_t count = send(fd, bytes, size, MSG_NOSIGNAL);
        if (count < 0 && errno == ENOTSOCK) count = write(fd, bytes, size);
        if (count < 0 && errno == EINTR) continue;
        if (count < 0) return false;
        bytes += count;
        size -= (size_t)count;
    }
    return true;
}

bool send_frame(int fd, enum frame_type type, const void *payload, size_t size) {
    unsigned char *bytes = malloc(FRAME_HEADER_BYTES + size);
    if (bytes == NULL) return false;
    unsigned char *body = write_u8(write_u32(bytes, (uint32_t)(1 + size)), (uint8_t)type);
    if (size > 0) memcpy(body, payload, size);
    bool is_sent = write_exactly(fd, bytes, FRAME_HEADER_BYTES + size);
    free(bytes);
    return is_sent;
}
