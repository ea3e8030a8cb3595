/*
 * Terminal settings and the TTY frames that carry them between the deputy (at the real terminal on the home
 * node) and the shim (at the pty of the migrated process). The settings always travel in the kernel's termios
 * layout, not the C library's layout.
 */
#pragma once
#include "base/io/shared-descriptor.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/ioctl.h>

enum { KERNEL_TERMIOS_BYTES = 36, KERNEL_CONTROL_CHARACTERS = 19 };

/* The kernel's struct termios, as used by TCGETS and TCSETS. */
struct kernel_termios {
    uint32_t input, output, control, local;
    uint8_t line;
    uint8_t characters[KERNEL_CONTROL_CHARACTERS];
};
_Static_assert(sizeof(struct kernel_termios) == KERNEL_TERMIOS_BYTES,
               "the kernel's struct termios has 36 bytes");

/*
 * A settings queue orders changes of the terminal settings with the output. Each change takes effect at a
 * stream offset: after all earlier output and before all later output.
 */
enum { MAX_SETTINGS = 8 };
struct settings_queue {
    int count;
    uint64_t offsets[MAX_SETTINGS];
    struct kernel_termios settings[MAX_SETTINGS];
};

/* Appends a change. If the queue is full, the change replaces the newest entry. */
void push_settings(struct settings_queue *queue, uint64_t offset, const struct kernel_termios *settings);
void drop_first_settings(struct settings_queue *queue);

/* Flags of a TTY frame. */
enum { TTY_HAS_TERMIOS = 1, TTY_FOREGROUND = 2 };

/* The decoded payload of a TTY frame. */
struct tty_update {
    uint16_t channel;
    struct winsize size; /* all zero if unknown */
    bool foreground;
    bool has_termios;
    struct kernel_termios termios;
};

enum { TTY_UPDATE_BYTES = 11 + KERNEL_TERMIOS_BYTES };

/* Encodes a TTY frame. Returns the number of bytes written to `payload`, at most TTY_UPDATE_BYTES. */
unsigned pack_tty_update(const struct tty_update *update, unsigned char *payload);

/* Decodes a TTY frame. Returns false if the payload is too short. */
bool parse_tty_update(const unsigned char *payload, unsigned long size, struct tty_update *update);

static inline bool get_termios(int fd, struct kernel_termios *termios) {
    return ioctl(fd, TCGETS, termios) == 0;
}

static inline bool set_termios(int fd, const struct kernel_termios *termios) {
    return ioctl(fd, TCSETS, termios) == 0;
}
