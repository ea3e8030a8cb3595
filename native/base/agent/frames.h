/*
 * The frame protocol between the agent (krgd) and krg's C programs: helpers for little-endian fields,
 * and a buffered non-blocking connection. See docs/reference/native-protocol.md.
 */
#pragma once
#include "base/io/byte-queue.h"
#include "control.pb-c.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* A cursor over a byte buffer. A read past the end yields 0 and sets `ok` to false. */
struct reader {
    const unsigned char *pos, *end;
    bool ok;
};

static inline struct reader make_reader(const unsigned char *data, size_t size) {
    return (struct reader){.pos = data, .end = data + size, .ok = true};
}

static inline size_t bytes_left(const struct reader *reader) {
    return (size_t)(reader->end - reader->pos);
}

/* Consumes `size` bytes and returns a pointer to them, or NULL if fewer bytes remain. */
static inline const unsigned char *read_bytes(struct reader *reader, size_t size) {
    const unsigned char *bytes = reader->pos;
    if (bytes_left(reader) < size) {
        reader->ok = false;
        return NULL;
    }
    reader->pos += size;
    return bytes;
}

/* Consumes `size` bytes and returns a reader limited to those bytes. */
static inline struct reader read_block(struct reader *reader, size_t size) {
    const unsigned char *bytes = read_bytes(reader, size);
    return bytes == NULL ? (struct reader){.ok = false} : make_reader(bytes, size);
}

/* No byte swapping is needed, because x86-64 is little-endian. */
static inline void read_field(struct reader *reader, void *field, size_t size) {
    const unsigned char *bytes = read_bytes(reader, size);
    if (bytes != NULL) memcpy(field, bytes, size);
}

static inline uint8_t read_u8(struct reader *reader) {
    uint8_t value = 0;
    read_field(reader, &value, sizeof value);
    return value;
}

static inline uint16_t read_u16(struct reader *reader) {
    uint16_t value = 0;
    read_field(reader, &value, sizeof value);
    return value;
}

static inline uint32_t read_u32(struct reader *reader) {
    uint32_t value = 0;
    read_field(reader, &value, sizeof value);
    return value;
}

static inline uint64_t read_u64(struct reader *reader) {
    uint64_t value = 0;
    read_field(reader, &value, sizeof value);
    return value;
}

/* Each write function returns the position after the written field. The caller must provide enough space. */
static inline unsigned char *write_bytes(unsigned char *at, const void *bytes, size_t size) {
    memcpy(at, bytes, size);
    return at + size;
}

static inline unsigned char *write_u8(unsigned char *at, uint8_t value) {
    return write_bytes(at, &value, sizeof value);
}

static inline unsigned char *write_u16(unsigned char *at, uint16_t value) {
    return write_bytes(at, &value, sizeof value);
}

static inline unsigned char *write_u32(unsigned char *at, uint32_t value) {
    return write_bytes(at, &value, sizeof value);
}

static inline unsigned char *write_u64(unsigned char *at, uint64_t value) {
    return write_bytes(at, &value, sizeof value);
}

/*
 * A frame is a u32 length (of the rest of the frame), a u8 type and a payload. `enum frame_type` is generated
 * from proto/native/control.proto.
 */
enum { FRAME_MAX_BYTES = 1 << 20, FRAME_HEADER_BYTES = 5 };

struct frame {
    uint8_t type;
    const unsigned char *payload;
    size_t size;
};

struct connection {
    int fd; /* -1 if not connected */
    unsigned char *input;
    size_t input_capacity, input_length;
    struct ring output;
    /* The peer has closed the connection. Nothing more is sent, but unread input may remain. */
    bool peer_closed;
};

typedef void frame_handler(void *context, const struct frame *frame);

/* Takes ownership of `fd`, and closes any previous connection. */
void connection_open(struct connection *connection, int fd);

/* Closes the socket, and discards unsent output and incomplete input. */
void connection_close(struct connection *connection);

static inline bool is_connected(const struct connection *connection) {
    return connection->fd >= 0;
}

/*
 * Queues a frame whose payload is `head` followed by `tail`; either may be empty. The frame is dropped if no
 * connection is open.
 */
void queue_frame(struct connection *connection, enum frame_type type, const void *head, size_t head_size,
                 const void *tail, size_t tail_size);

/*
 * Sends as much queued output as the socket accepts. A lost connection is reported by receive_frames(), after
 * all remaining input has been read.
 */
void flush_frames(struct connection *connection);

/*
 * Reads the available input and calls `handle` for each complete frame. Returns false, and closes the
 * connection, if the connection is lost.
 */
bool receive_frames(struct connection *connection, frame_handler *handle, void *context);

/*
 * Blocks until an untyped message (a u32 length and that many bytes) has arrived. Returns a NUL-terminated
 * copy, which the caller frees. Returns NULL with errno on an error, at end of file, or if the length exceeds
 * `max_bytes`.
 */
char *receive_message(int fd, size_t max_bytes, size_t *size);

/*
 * Blocks until a frame has arrived. The payload is followed by a NUL, and is valid until the next call.
 * Returns false with errno on an error, at end of file, or if the length is 0 or exceeds `max_bytes`.
 */
bool receive_frame(int fd, size_t max_bytes, struct frame *frame);

/* Writes to a blocking socket or pipe. A closed socket raises no SIGPIPE. Returns false with errno. */
bool write_exactly(int fd, const void *data, size_t size);

/* Writes a frame with write_exactly(). */
bool send_frame(int fd, enum frame_type type, const void *payload, size_t size);
