/*
 * Encodes and decodes the control messages of proto/native/control.proto, with the code that protobuf-c
 * generates. The macros take a message's name in snake case, such as `pages_listen` for PagesListen.
 */
#pragma once
#include "base/agent/frames.h"

#define CONTROL_TYPE(name) __typeof__(*name##__unpack(NULL, 0, NULL))

/* A pointer to a message with the given designated initializers. Valid until the end of the block. */
#define CONTROL(name, ...)                                                                                   \
    (&(CONTROL_TYPE(name)){.base = PROTOBUF_C_MESSAGE_INIT(&name##__descriptor), __VA_ARGS__})

/*
 * Decodes a frame's payload into a message for free_control(). Returns NULL after fail() if the payload is
 * malformed or lacks a required field.
 */
#define UNPACK(name, frame) ((CONTROL_TYPE(name) *)unpack_control(&name##__descriptor, frame))
void *unpack_control(const ProtobufCMessageDescriptor *descriptor, const struct frame *frame);

/* Like UNPACK(), but exits with an error message instead of returning NULL. */
#define UNPACK_OR_DIE(name, frame) ((CONTROL_TYPE(name) *)unpack_or_die(&name##__descriptor, frame))
void *unpack_or_die(const ProtobufCMessageDescriptor *descriptor, const struct frame *frame);

/*
 * Decodes a message from `count` arguments, each of which holds the next bytes in hexadecimal. Exits with an
 * error message if the arguments are malformed.
 */
#define UNPACK_ARGUMENTS(name, arguments, count)                                                             \
    ((CONTROL_TYPE(name) *)unpack_arguments(&name##__descriptor, arguments, count))
void *unpack_arguments(const ProtobufCMessageDescriptor *descriptor, char *const *arguments, int count);

/* Frees a message from UNPACK(). Does nothing for NULL. */
void free_control(void *message);

/* Returns the encoding of a message, which the caller frees. */
unsigned char *pack_control(const void *message, size_t *size);

/* Like queue_frame(), with `message` as the payload. NULL stands for an empty payload. */
void queue_control(struct connection *connection, enum frame_type type, const void *message);

/* Like send_frame(), with `message` as the payload. NULL stands for an empty payload. */
bool send_control(int fd, enum frame_type type, const void *message);

/*
 * Waits for a HELPER_REQUEST frame on standard input, and returns its message for free_control(). Reads
 * nothing beyond that frame. Exits with an error message if the input ends early or is malformed.
 */
#define READ_REQUEST(name) ((CONTROL_TYPE(name) *)read_helper_request(&name##__descriptor))
void *read_helper_request(const ProtobufCMessageDescriptor *descriptor);

/* Appends a frame to the buffer of standard output. NULL stands for an empty payload. */
void print_control(enum frame_type type, const void *message);

/* Prints a HELPER_REPLY frame and flushes standard output. Exits with an error message if that fails. */
void write_reply(const void *message);

/* Casts away `const` for a string field of CONTROL(). Encoding never changes the string. */
static inline char *control_string(const char *text) {
    return (char *)(uintptr_t)text;
}

/* Like control_string(), for a bytes field. */
static inline ProtobufCBinaryData control_bytes(const void *data, size_t size) {
    return (ProtobufCBinaryData){.len = size, .data = (uint8_t *)(uintptr_t)data};
}

static inline uint64_t from_bits64(const Bits64 *bits) {
    return (uint64_t)bits->high << 32 | bits->low;
}

static inline Bits64 to_bits64(uint64_t value) {
    return *CONTROL(bits64, .low = (uint32_t)value, .high = (uint32_t)(value >> 32));
}
