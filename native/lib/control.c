/* Encodes and decodes the control messages of proto/native/control.proto. */
#include "lib/control.h"

#include "lib/errors.h"

#include <stdlib.h>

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
