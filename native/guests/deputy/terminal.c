/*
 * Terminal handling in the deputy, the relay that replaces a migrated process on its home node. The deputy
 * reads, writes and configures the user's real terminal on behalf of the remote process (the guest). The
 * deputy does not read while its process group is in the background.
 */
#include "guests/deputy/terminal.h"

#include <errno.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

/*
 * Global because channel operations take no context argument. The deputy tracks the settings of only one
 * terminal.
 */
static struct home_tty *active_tty;

/* Job control applies only to the controlling terminal, so any other terminal counts as foreground. */
static bool is_foreground(int fd) {
    pid_t group = tcgetpgrp(fd);
    return group < 0 || group == getpgrp();
}

static bool is_hung_up(int fd) {
    struct pollfd state = {.fd = fd};
    return poll(&state, 1, 0) == 1 && (state.revents & POLLHUP) != 0;
}

/*
 * Reads from the terminal. In canonical mode, a read of zero bytes means Ctrl-D. Ctrl-D is an EOF only for
 * the current read and does not end the stream, so it is recorded as an EOF mark.
 */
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

/* Keeps the line discipline, which the kernel would load when the terminal is reopened after a hangup. */
static void change_settings(int fd, struct kernel_termios settings) {
    struct kernel_termios current;
    if (!get_termios(fd, &current)) return;
    settings.line = current.line;
    set_termios(fd, &settings);
}

/* Applies the guest's queued terminal settings whose position in the output stream has been reached. */
static void apply_due_settings(struct home_tty *tty) {
    while (tty->pending_settings.count > 0 &&
           tty->pending_settings.offsets[0] <= written_bytes(&tty->channel->receiver)) {
        change_settings(tty->channel->io.fd, tty->pending_settings.settings[0]);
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
    tty->was_controlling = tcgetpgrp(tty->channel->io.fd) >= 0;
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
    /*
     * Queue the settings before any output that is withheld until a checkpoint. Otherwise a request to turn
     * off echo would wait too, and typed input would be displayed.
     */
    const struct receiver *receiver = &tty->channel->receiver;
    push_settings(&tty->pending_settings, written_bytes(receiver) + writable_bytes(receiver),
                  &update.termios);
}

void home_tty_send(struct home_tty *tty, struct relay *relay) {
    unsigned char payload[TTY_UPDATE_BYTES];
    if (tty->channel == NULL || !tty->update_due || !may_send(&relay->streams)) return;
    struct tty_update update = {.channel = tty->channel->id, .foreground = tty->foreground || tty->orphaned};
    if (tty->channel->io.fd < 0) return;
    /* Such a terminal never gets a foreground, so SIGTTIN and SIGTTOU would stop the guest for good. */
    if (!tty->was_controlling) update.foreground = true;
    ioctl(tty->channel->io.fd, TIOCGWINSZ, &update.size);
    update.has_termios =
        tty->pending_settings.count == 0 && get_termios(tty->channel->io.fd, &update.termios);
    queue_frame(&relay->connection, FRAME_TTY, payload, pack_tty_update(&update, payload), NULL, 0);
    tty->update_due = false;
}
