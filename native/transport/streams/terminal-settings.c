/*
 * Terminal settings and the TTY frames that carry them between the deputy (at the real terminal on the home
 * node) and the shim (at the pty of the migrated process). The settings always travel in the kernel's termios
 * layout.
 */
#include "transport/streams/terminal-settings.h"

#include "base/agent/frames.h"

#include <string.h>

void push_settings(struct settings_queue *queue, uint64_t offset, const struct kernel_termios *settings) {
    if (queue->count == MAX_SETTINGS) queue->count--;
    queue->offsets[queue->count] = offset;
    queue->settings[queue->count] = *settings;
    queue->count++;
}

void drop_first_settings(struct settings_queue *queue) {
    queue->count--;
    memmove(queue->offsets, queue->offsets + 1, (size_t)queue->count * sizeof *queue->offsets);
    memmove(queue->settings, queue->settings + 1, (size_t)queue->count * sizeof *queue->settings);
}

unsigned pack_tty_update(const struct tty_update *update, unsigned char *payload) {
    int flags = (update->has_termios ? TTY_HAS_TERMIOS : 0) | (update->foreground ? TTY_FOREGROUND : 0);
    unsigned char *at = write_u16(payload, update->channel);
    at = write_u16(write_u16(at, update->size.ws_row), update->size.ws_col);
    at = write_u16(write_u16(at, update->size.ws_xpixel), update->size.ws_ypixel);
    at = write_u8(at, (uint8_t)flags);
    if (update->has_termios) at = write_bytes(at, &update->termios, sizeof update->termios);
    return (unsigned)(at - payload);
}

bool parse_tty_update(const unsigned char *payload, unsigned long size, struct tty_update *update) {
    struct reader reader = make_reader(payload, size);
    update->channel = read_u16(&reader);
    update->size.ws_row = read_u16(&reader);
    update->size.ws_col = read_u16(&reader);
    update->size.ws_xpixel = read_u16(&reader);
    update->size.ws_ypixel = read_u16(&reader);
    uint8_t flags = read_u8(&reader);
    update->foreground = (flags & TTY_FOREGROUND) != 0;
    update->has_termios = (flags & TTY_HAS_TERMIOS) != 0;
    if (update->has_termios) read_field(&reader, &update->termios, sizeof update->termios);
    return reader.ok;
}
