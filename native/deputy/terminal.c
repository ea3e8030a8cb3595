/* The terminal at home on behalf of a program that is elsewhere. It does not read while in the background. */
#include "deputy/terminal.h"

#include <errno.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

/* Operations of channels get no context. A unit has one terminal. */
static struct home_tty *active_tty;

/* A terminal that is not the controlling one knows no background. */
static bool is_foreground(int fd) {
    pid_t group = tcgetpgrp(fd);
    return group < 0 || group == getpgrp();
}

static bool is_hung_up(int fd) {
    struct pollfd state = {.fd = fd};
    return poll(&state, 1, 0) == 1 && (state.revents & POLLHUP) != 0;
}

/* Nothing read from a terminal that reads by lines is Ctrl-D: an end of input for whoever reads now, not
 * of the stream. */
static ssize_t read_terminal(struct channel *channel, void *buffer, size_t size) {
    struct kernel_termios settings;
    int fd = fdio_poll_fd(&channel->io);
    ssize_t count = fdio_read(&channel->io, buffer, size);
    if (count > 0) {
        if (get_termios(fd, &settings) && (settings.local & ECHO) == 0)
            replay_mark_secret(channel->sender.replay, sender_end(&channel->sender), (size_t)count);
        return count;
    }
    if (is_hung_up(fd)) {
        stop_receiver(channel);
        return 0;
    }
    if (count < 0 && errno != EIO) return count;
    if (count == 0 && get_termios(fd, &settings) && (settings.local & ICANON) != 0) {
        add_eof_mark(&channel->sender.marks, sender_end(&channel->sender));
        clear_demand(&channel->sender);
    }
    channel->read_paused = !is_foreground(fd);
    errno = EAGAIN;
    return -1;
}

/* Sets what the body set before it wrote the next byte. */
static void apply_due_settings(struct home_tty *tty) {
    while (tty->pending_settings.count > 0 &&
           tty->pending_settings.offsets[0] <= written_bytes(&tty->channel->receiver)) {
        set_termios(tty->channel->io.fd, &tty->pending_settings.settings[0]);
        drop_first_settings(&tty->pending_settings);
    }
}

static ssize_t write_terminal(struct channel *channel, const void *buffer, size_t size) {
    struct home_tty *tty = active_tty;
    if (tty->channel == channel) {
        apply_due_settings(tty);
        uint64_t offset = written_bytes(&channel->receiver);
        if (tty->pending_settings.count > 0 && tty->pending_settings.offsets[0] - offset < size)
            size = (size_t)(tty->pending_settings.offsets[0] - offset);
    }
    return fdio_write(&channel->io, buffer, size);
}

static const struct channel_operations terminal_operations = {.read = read_terminal, .write = write_terminal};

void home_tty_prepare(struct home_tty *tty, struct streams *streams) {
    active_tty = tty;
    for (int i = 0; i < streams->count; i++) {
        if (streams->channels[i].kind != KIND_TTY) continue;
        streams->channels[i].operations = &terminal_operations;
        if (tty->channel == NULL) tty->channel = &streams->channels[i];
    }
    if (tty->channel == NULL) return;
    tty->foreground = is_foreground(tty->channel->io.fd);
    tty->channel->read_paused = !tty->foreground;
}

void home_tty_work(struct home_tty *tty) {
    if (tty->channel == NULL || tty->channel->io.fd < 0) return;
    bool foreground = is_foreground(tty->channel->io.fd);
    if (foreground != tty->foreground) tty->update_due = true;
    tty->foreground = foreground;
    tty->channel->read_paused = !foreground;
    apply_due_settings(tty);
}

void home_tty_handle(struct home_tty *tty, const struct frame *frame) {
    struct tty_update update;
    if (tty->channel == NULL || !parse_tty_update(frame->payload, frame->size, &update)) return;
    if (update.channel != tty->channel->id || !update.has_termios) return;
    update.termios.local &= ~(uint32_t)EXTPROC;
    /* What is typed must not be shown because output is held. */
    const struct receiver *receiver = &tty->channel->receiver;
    push_settings(&tty->pending_settings, written_bytes(receiver) + writable_bytes(receiver),
                  &update.termios);
}

void home_tty_send(struct home_tty *tty, struct relay *relay) {
    unsigned char payload[TTY_UPDATE_BYTES];
    if (tty->channel == NULL || !tty->update_due || !may_send(&relay->streams)) return;
    struct tty_update update = {.channel = tty->channel->id, .foreground = tty->foreground || tty->orphaned};
    if (tty->channel->io.fd < 0) return;
    ioctl(tty->channel->io.fd, TIOCGWINSZ, &update.size);
    update.has_termios =
        tty->pending_settings.count == 0 && get_termios(tty->channel->io.fd, &update.termios);
    queue_frame(&relay->connection, FRAME_TTY, payload, pack_tty_update(&update, payload), NULL, 0);
    tty->update_due = false;
}
