/*
 * Shared code of the fuzz targets in targets/. docs/development/fuzzing.md explains how to write and run a
 * target.
 */
#pragma once
#include "base/agent/frames.h"

#include <stddef.h>
#include <stdint.h>

/* The entry point of a target, called once for each input by libFuzzer or by replay.c. Returns 0. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/*
 * Takes the next message from an input that is a sequence of messages, each preceded by a u16 length. A
 * length beyond the input selects the rest. The message is copied into an allocation of exactly its size, so
 * that AddressSanitizer detects a read past the end. The copy is valid until the next call.
 *
 * Returns false at the end of the input.
 */
bool next_message(struct reader *input, struct reader *message);

/* Like next_message(), for a message that consists of a u8 frame type and the payload. */
bool next_frame(struct reader *input, struct frame *frame);

/* Moves the process into a new network namespace that has only a loopback device. Aborts on failure. */
void enter_private_network(void);

/* Mounts a small tmpfs over `path`, in a new mount namespace. Aborts on failure. */
void enter_private_directory(const char *path);
