/*
 * Terminal handling in the deputy, the relay that replaces a migrated process on its home node. The deputy
 * reads, writes and configures the user's real terminal on behalf of the remote process (the guest). The
 * deputy does not read while its process group is in the background.
 */
#include "deputy/terminal.h"

#include <errno.h>
#include <stddef.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/ttydefaults.h>
#include <termios.h>
#include <unistd.h>

/*
 * Global because channel operations take no context argument. The deputy tracks the settings of only one
 * terminal.
 */
static struct home_tty *active_tty;

/*
 * A tainted guest may only write to a terminal that is not its controlling terminal. The input is meant for
 * the programs of the terminal's own session, and job control does not protect them from this process. After
 * a hangup, the error is EIO, and a read must report the end of the input.
 */
static bool is_output_only(int fd) {
    return active_tty->is_tainted && tcgetpgrp(fd) < 0 && errno == ENOTTY;
}

/* Job control applies only to the controlling terminal, so any other usable terminal counts as foreground. */
static bool is_foreground(int fd) {
    pid_t group = tcgetpgrp(fd);
    return group >= 0 ? group == getpgrp() : !is_output_only(fd);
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
    if ((active_tty->has_root_ended || is_output_only(fd)) && !is_hung_up(fd)) {
        channel->read_paused = true;
        errno = EAGAIN;
        return -1;
    }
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

/* Returns whether the terminal still has a tainted guest's settings, and not those of another program. */
static bool has_guest_settings(const struct home_tty *tty) {
    struct kernel_termios current;
    return tty->has_applied && get_termios(tty->channel->io.fd, &current) &&
           memcmp(&current, &tty->applied, sizeof current) == 0;
}

static void apply_deferred_settings(struct home_tty *tty) {
    int fd = tty->channel->io.fd;
    if (!tty->has_deferred || tty->has_root_ended || !is_foreground(fd)) return;
    tty->has_deferred = false;
    if (!has_guest_settings(tty) && !get_termios(fd, &tty->original)) return;
    change_settings(fd, tty->deferred);
    tty->has_applied = get_termios(fd, &tty->applied);
}

/*
 * Returns the settings that a tainted guest leaves behind: the original settings, plus the standard functions
 * that the guest has turned on. A program that entered raw mode before the migration can thus leave that
 * mode.
 */
static struct kernel_termios final_settings(struct kernel_termios original,
                                            const struct kernel_termios *guest) {
    static const uint8_t DEFAULTS[KERNEL_CONTROL_CHARACTERS] = {
        [VINTR] = CINTR,   [VQUIT] = CQUIT, [VSUSP] = CSUSP,   [VEOF] = CEOF,
        [VSTART] = CSTART, [VSTOP] = CSTOP, [VLNEXT] = CLNEXT, [VDISCARD] = CDISCARD};
    original.input |= guest->input & (BRKINT | ICRNL | IXON);
    original.output |= guest->output & (OPOST | ONLCR);
    original.local |= guest->local & (ISIG | ICANON | IEXTEN | ECHO | ECHOE | ECHOK | ECHOCTL | ECHOKE);
    for (int i = 0; i < KERNEL_CONTROL_CHARACTERS; i++)
        if (DEFAULTS[i] != 0 && guest->characters[i] == DEFAULTS[i] &&
            original.characters[i] == _POSIX_VDISABLE)
            original.characters[i] = DEFAULTS[i];
    return original;
}

void home_tty_suspend(struct home_tty *tty) {
    if (!has_guest_settings(tty)) return;
    change_settings(tty->channel->io.fd, final_settings(tty->original, &tty->applied));
    if (!tty->has_deferred) tty->deferred = tty->applied;
    tty->has_deferred = true;
    tty->has_applied = false;
}

void home_tty_release(struct home_tty *tty, struct streams *streams) {
    if (!tty->is_tainted) return;
    home_tty_suspend(tty);
    for (int i = 0; i < streams->count; i++)
        if (streams->channels[i].kind == KIND_TTY) close_channel(&streams->channels[i]);
}

void home_tty_end_input(struct home_tty *tty) {
    home_tty_suspend(tty);
    tty->has_root_ended = true;
}

/* Returns whether the kernel would stop a local program for writing to the terminal. */
static bool must_hold_output(const struct home_tty *tty) {
    struct kernel_termios settings;
    int fd = tty->channel->io.fd;
    return tty->is_tainted && tty->was_controlling && !is_foreground(fd) && get_termios(fd, &settings) &&
           (settings.local & TOSTOP) != 0;
}

/* Applies the guest's queued terminal settings whose position in the output stream has been reached. */
static void apply_due_settings(struct home_tty *tty) {
    while (tty->pending_settings.count > 0 &&
           tty->pending_settings.offsets[0] <= written_bytes(&tty->channel->receiver)) {
        if (tty->is_tainted) tty->deferred = tty->pending_settings.settings[0];
        else change_settings(tty->channel->io.fd, tty->pending_settings.settings[0]);
        tty->has_deferred = tty->is_tainted;
        drop_first_settings(&tty->pending_settings);
    }
    apply_deferred_settings(tty);
}

static ssize_t write_terminal(struct channel *channel, const void *buffer, size_t size) {
    struct home_tty *tty = active_tty;
    if (tty->channel == channel) {
        apply_due_settings(tty);
        if (must_hold_output(tty)) {
            errno = EAGAIN;
            return -1;
        }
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
    tty->channel->read_paused = !foreground || tty->has_root_ended;
    apply_due_settings(tty);
    tty->channel->write_paused = must_hold_output(tty);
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
