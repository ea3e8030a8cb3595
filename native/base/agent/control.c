/* Encodes and decodes the control messages of proto/native/control.proto. */
#include "base/agent/control.h"

#include "base/files/text-files.h"
#include "base/system/errors.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A request can list every thread or descriptor of a large tree, and so exceed the usual size of a frame. */
enum { REQUEST_MAX_BYTES = 64 << 20 };

void *unpack_control(const ProtobufCMessageDescriptor *descriptor, const struct frame *frame) {
    void *message = protobuf_c_message_unpack(descriptor, NULL, frame->size, frame->payload);
    if (message == NULL) fail("the %s message is malformed or lacks a required field", descriptor->name);
    return message;
}

void *unpack_or_die(const ProtobufCMessageDescriptor *descriptor, const struct frame *frame) {
    clear_failure();
    void *message = unpack_control(descriptor, frame);
    if (message == NULL) die(EXIT_USAGE, "%s", failure());
    return message;
}

void *unpack_arguments(const ProtobufCMessageDescriptor *descriptor, char *const *arguments, int count) {
    unsigned char *bytes = NULL;
    size_t size = 0;
    for (int i = 0; i < count; i++) {
        const size_t added = strlen(arguments[i]) / 2;
        bytes = realloc(bytes, size + added + 1);
        if (bytes == NULL) kill_self();
        if (!parse_hex(arguments[i], bytes + size, added)) die(EXIT_USAGE, "the request is not hexadecimal");
        size += added;
    }
    void *message = unpack_or_die(descriptor, &(struct frame){.payload = bytes, .size = size});
    free(bytes);
    return message;
}

void free_control(void *message) {
    protobuf_c_message_free_unpacked(message, NULL);
}

unsigned char *pack_control(const void *message, size_t *size) {
    *size = message == NULL ? 0 : protobuf_c_message_get_packed_size(message);
    unsigned char *bytes = malloc(*size + 1);
    if (bytes == NULL) kill_self();
    if (message != NULL) protobuf_c_message_pack(message, bytes);
    return bytes;
}

void queue_control(struct connection *connection, enum frame_type type, const void *message) {
    size_t size;
    unsigned char *bytes = pack_control(message, &size);
    queue_frame(connection, type, bytes, size, NULL, 0);
    free(bytes);
}

bool send_control(int fd, enum frame_type type, const void *message) {
    size_t size;
    unsigned char *bytes = pack_control(message, &size);
    bool is_sent = send_frame(fd, type, bytes, size);
    free(bytes);
    return is_sent;
}

void *read_helper_request(const ProtobufCMessageDescriptor *descriptor) {
    struct frame frame;
    if (!receive_frame(STDIN_FILENO, REQUEST_MAX_BYTES, &frame) || frame.type != FRAME_HELPER_REQUEST)
        die(EXIT_USAGE, "expected a %s message on standard input; this program is internal to krgd",
            descriptor->name);
    return unpack_or_die(descriptor, &frame);
}

void print_control(enum frame_type type, const void *message) {
    size_t size;
    unsigned char header[FRAME_HEADER_BYTES], *payload = pack_control(message, &size);
    write_u8(write_u32(header, (uint32_t)(1 + size)), (uint8_t)type);
    fwrite(header, 1, sizeof header, stdout);
    fwrite(payload, 1, size, stdout);
    free(payload);
}

void write_reply(const void *message) {
    print_control(FRAME_HELPER_REPLY, message);
    if (fflush(stdout) != 0 || ferror(stdout)) die(EXIT_REFUSED, "cannot reply: %m");
}
