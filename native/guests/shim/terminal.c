/*
 * The terminal of a migrated process tree (the guest) on the remote node. The shim, the guest's parent, holds
 * the master of a pty and relays data and settings to the user's real terminal on the home node. The pty runs
 * in EXTPROC mode, so echo and line editing happen in the real terminal.
 */
#include "guests/shim/terminal.h"

#include "base/system/clock.h"
#include "base/system/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

static int open_master(void) {
    int master = open("/dev/pts/ptmx", O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK);
    return master >= 0 ? master : open("/dev/ptmx", O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK);
}

int pty_open_slave(const struct pty *pty, int flags) {
    return ioctl(pty->channel->io.fd, TIOCGPTPEER, flags | O_NOCTTY | O_CLOEXEC | O_NONBLOCK);
}

int pty_create(struct pty *pty, struct channel *channel, const struct winsize *size,
               const struct kernel_termios *settings) {
    int unlocked = 0, packets = 1, slave = -1;
    int master = open_master();
    if (master >= 0 && ioctl(master, TIOCSPTLCK, &unlocked) == 0)
        /* With O_CLOEXEC here, F_GETFL would report that flag permanently. */
        slave = ioctl(master, TIOCGPTPEER, O_RDWR | O_NOCTTY);
    if (slave < 0) {
        fail("cannot create a terminal: %s", strerror(errno));
        return -1;
    }
    fcntl(slave, F_SETFD, FD_CLOEXEC);
    pty->channel = channel;
    channel->io = (struct fdio){.fd = master, .private_fd = -1, .terminal = true};
    /*
     * Assume the foreground until the home node reports otherwise, because a program that is wrongly put in
     * the background would stop.
     */
    pty->foreground = true;
    pty_install_operations(pty);
    if (settings != NULL) pty->settings = *settings;
    else get_termios(slave, &pty->settings);
    pty->settings.local |= EXTPROC;
    set_termios(slave, &pty->settings);
    if (size != NULL) ioctl(master, TIOCSWINSZ, size);
    ioctl(master, TIOCPKT, &packets);
    ioctl(slave, TIOCSCTTY, 0);
    return slave;
}

void pty_update_foreground(struct pty *pty) {
    if (pty->channel == NULL || pty->channel->io.fd < 0 || pty->guest_group <= 0) return;
    pid_t group = pty->foreground ? pty->guest_group : getpgrp();
    ioctl(pty->channel->io.fd, TIOCSPGRP, &group);
}

/*
 * Adopts the settings of the real terminal when the guest comes to the foreground. The settings seen in the
 * background belonged to another program; a shell at its prompt, for example, disables canonical mode and
 * thus Ctrl-D. Settings that the guest has changed but the shim has not yet sent take precedence.
 */
static void adopt_home_settings(struct pty *pty, struct kernel_termios settings) {
    if (pty->pending_settings.count > 0) return;
    settings.local |= EXTPROC;
    set_termios(pty->channel->io.fd, &settings);
    get_termios(pty->channel->io.fd, &pty->settings);
}

void pty_handle(struct pty *pty, const struct frame *frame) {
    struct tty_update update;
    if (pty->channel == NULL || pty->channel->io.fd < 0 ||
        !parse_tty_update(frame->payload, frame->size, &update))
        return;
    if (update.channel != pty->channel->id) return;
    if (update.size.ws_row != 0 || update.size.ws_col != 0)
        ioctl(pty->channel->io.fd, TIOCSWINSZ, &update.size);
    if (update.foreground == pty->foreground) return;
    pty->foreground = update.foreground;
    if (update.foreground && update.has_termios) adopt_home_settings(pty, update.termios);
    pty_update_foreground(pty);
}

static void update_barrier(struct pty *pty) {
    struct sender *sender = &pty->channel->sender;
    sender->has_barrier = pty->pending_settings.count > 0;
    if (sender->has_barrier) sender->barrier = pty->pending_settings.offsets[0];
}

void pty_queue_settings(struct pty *pty) {
    pty->changed = true;
    push_settings(&pty->pending_settings, sender_end(&pty->channel->sender), &pty->settings);
    update_barrier(pty);
}

void pty_rewind(struct pty *pty) {
    if (pty->channel != NULL && pty->changed && pty->pending_settings.count == 0) pty_queue_settings(pty);
}

bool pty_send(struct pty *pty, struct relay *relay) {
    unsigned char payload[TTY_UPDATE_BYTES];
    if (pty->channel == NULL || pty->pending_settings.count == 0 || !may_send(&relay->streams)) return false;
    if (pty->channel->sender.sent < pty->pending_settings.offsets[0]) return false;
    struct tty_update update = {
        .channel = pty->channel->id, .has_termios = true, .termios = pty->pending_settings.settings[0]};
    queue_frame(&relay->connection, FRAME_TTY, payload, pack_tty_update(&update, payload), NULL, 0);
    drop_first_settings(&pty->pending_settings);
    update_barrier(pty);
    return true;
}

static int until_ms(long long when) {
    long long remaining = when - now_ms();
    return remaining < 0 ? 0 : (int)remaining;
}

int pty_timeout_ms(const struct pty *pty) {
    int timeout = -1;
    if (pty->channel == NULL || pty->channel->io.fd < 0) return timeout;
    if (pty->read_retry_ms != 0) timeout = until_ms(pty->read_retry_ms);
    if (pty->write_retry_ms != 0 && (timeout < 0 || until_ms(pty->write_retry_ms) < timeout))
        timeout = until_ms(pty->write_retry_ms);
    return timeout;
}

void pty_flush_pending_cr(struct pty *pty) {
    if (pty->pending_cr) ring_append(&pty->channel->sender.ring, "\r", 1);
    pty->pending_cr = false;
}

void pty_work(struct pty *pty) {
    long long now = now_ms();
    if (pty->read_retry_ms != 0 && now >= pty->read_retry_ms) {
        pty->read_retry_ms = 0;
        pty->channel->read_paused = false;
        pty_flush_pending_cr(pty);
    }
    if (pty->write_retry_ms != 0 && now >= pty->write_retry_ms) {
        pty->write_retry_ms = 0;
        pty->channel->write_paused = false;
    }
}

size_t pty_drain_unread(struct pty *pty, unsigned char *buffer, size_t size) {
    size_t length = 0;
    pid_t group = getpgrp();
    int slave = pty_open_slave(pty, O_RDONLY);
    if (slave < 0) return 0;
    /*
     * Only the foreground group may read, so the shim takes the foreground temporarily. The guest is frozen
     * and does not notice.
     */
    ioctl(pty->channel->io.fd, TIOCSPGRP, &group);
    while (length < size) {
        ssize_t count = read(slave, buffer + length, size - length);
        if (count <= 0) break;
        length += (size_t)count;
    }
    close(slave);
    pty_update_foreground(pty);
    pty->written_ms = 0;
    return length;
}

/*
 * The pty's data path. Output has its newline translation reversed, and canonical input is written one line
 * at a time.
 */

enum { PACKET_BYTES = 4096 };

/*
 * When no process has the slave open, the shim polls the master at this interval, because the guest may open
 * the slave again.
 */
static const int REOPEN_POLL_INTERVAL_MS = 100;
/*
 * Bounds of the polling interval while a line waits for the guest to read the previous line. The interval
 * equals the time already waited.
 */
static const int MIN_LINE_POLL_MS = 1, MAX_LINE_POLL_MS = 100;
static const int PENDING_CR_TIMEOUT_MS = 5;

/*
 * Global because channel operations take no context argument. A process tree has at most one relayed
 * terminal.
 */
static struct pty *active_pty;

static bool translates_newlines(const struct pty *pty) {
    return (pty->settings.output & (OPOST | ONLCR)) == (OPOST | ONLCR);
}

static bool is_canonical(const struct pty *pty) {
    return (pty->settings.local & ICANON) != 0;
}

/*
 * Converts \r\n back to \n. The pty has applied ONLCR, and the terminal at home would apply ONLCR again.
 * Returns the number of bytes written to `to`.
 */
static size_t reverse_onlcr(struct pty *pty, const unsigned char *from, size_t size, unsigned char *to) {
    unsigned char *start = to;
    for (size_t i = 0; i < size; i++) {
        if (pty->pending_cr && from[i] != '\n') *to++ = '\r';
        pty->pending_cr = from[i] == '\r';
        if (!pty->pending_cr) *to++ = from[i];
    }
    return (size_t)(to - start);
}

/*
 * Called when the guest, or CRIU during the restore, has changed the terminal settings. Re-enables EXTPROC if
 * necessary and queues the settings for the home node.
 */
static void sync_settings(struct pty *pty) {
    struct kernel_termios current;
    int master = pty->channel->io.fd;
    if (!get_termios(master, &current)) return;
    if ((current.local & EXTPROC) == 0) {
        current.local |= EXTPROC;
        set_termios(master, &current);
    }
    if (memcmp(&current, &pty->settings, sizeof current) == 0) return;
    pty->settings = current;
    pty_queue_settings(pty);
}

static void handle_packet_status(struct pty *pty, unsigned char status) {
    struct receiver *receiver = &pty->channel->receiver;
    if ((status & TIOCPKT_IOCTL) != 0) sync_settings(pty);
    if ((status & TIOCPKT_FLUSHREAD) == 0) return;
    /* The guest flushed its unread input, so also discard the input that is still queued in the shim. */
    ring_drop(&receiver->ring, receiver->ring.length);
    receiver->marks.count = 0;
    receiver->ack_due = true;
}

static ssize_t would_block(void) {
    errno = EAGAIN;
    return -1;
}

/*
 * Reads one data packet from the master, which is in TIOCPKT mode, and handles any status packets that
 * precede the data.
 */
static ssize_t read_packet(struct pty *pty, unsigned char *packet, size_t size) {
    for (;;) {
        ssize_t count = read(pty->channel->io.fd, packet, size);
        if (count <= 0 || packet[0] == TIOCPKT_DATA) return count;
        handle_packet_status(pty, packet[0]);
    }
}

/*
 * Handles a read that returned no data. While the guest is alive, a closed slave may be opened again, so the
 * result is EAGAIN instead of EOF.
 */
static ssize_t handle_empty_read(struct pty *pty, ssize_t count) {
    if (count < 0 && errno != EIO) return count;
    if (pty->closing) return 0;
    pty->channel->read_paused = true;
    pty->read_retry_ms = now_ms() + REOPEN_POLL_INTERVAL_MS;
    return would_block();
}

static ssize_t read_master(struct channel *channel, void *buffer, size_t size) {
    struct pty *pty = active_pty;
    (void)channel;
    unsigned char packet[PACKET_BYTES + 1];
    /*
     * A read needs space for the packet's status byte and one data byte. In the output, a pending \r may take
     * the place of the status byte.
     */
    if (size < 2) return would_block();
    ssize_t count = read_packet(pty, packet, size < sizeof packet ? size : sizeof packet);
    if (count <= 0) return handle_empty_read(pty, count);
    if (!translates_newlines(pty) && !pty->pending_cr) {
        memcpy(buffer, packet + 1, (size_t)count - 1);
        return count - 1;
    }
    size_t output_bytes = reverse_onlcr(pty, packet + 1, (size_t)count - 1, buffer);
    if (pty->pending_cr) pty->read_retry_ms = now_ms() + PENDING_CR_TIMEOUT_MS;
    return output_bytes > 0 ? (ssize_t)output_bytes : would_block();
}

/*
 * Returns the amount of input that the guest has not read. The kernel passes input to the slave in a worker
 * thread. Polling the slave waits for that worker, so that all written bytes are counted.
 */
static size_t unread_bytes(const struct pty *pty) {
    int count = 0;
    struct pollfd slave_poll = {.fd = pty_open_slave(pty, O_RDONLY), .events = POLLIN};
    int slave = slave_poll.fd;
    if (slave < 0) return 0;
    poll(&slave_poll, 1, 0);
    ioctl(slave, FIONREAD, &count);
    close(slave);
    return (size_t)count;
}

bool pty_is_input_consumed(const struct pty *pty) {
    size_t min_bytes = is_canonical(pty) ? 1 : pty->settings.characters[VMIN];
    return unread_bytes(pty) < (min_bytes > 1 ? min_bytes : 1);
}

/*
 * Returns whether the next line may be written. In EXTPROC mode, the kernel does not split input into lines.
 * A read would return two typed lines together, and VEOF acts as EOF only if it is the only unread byte. Each
 * line therefore waits until the guest has read the previous line.
 */
static bool is_last_line_consumed(struct pty *pty) {
    long long now = now_ms();
    if (pty->written_ms == 0) return true;
    long long since = now - pty->written_ms;
    if (pty_is_input_consumed(pty)) {
        pty->written_ms = 0;
        return true;
    }
    long long wait = since < MIN_LINE_POLL_MS   ? MIN_LINE_POLL_MS
                     : since < MAX_LINE_POLL_MS ? since
                                                : MAX_LINE_POLL_MS;
    pty->channel->write_paused = true;
    pty->write_retry_ms = now + wait;
    return false;
}

static ssize_t write_line(struct pty *pty, const unsigned char *data, size_t size) {
    struct eof_marks *marks = &pty->channel->receiver.marks;
    uint64_t at = written_bytes(&pty->channel->receiver);
    if (!is_last_line_consumed(pty)) return would_block();
    if (marks->count > 0 && marks->offsets[0] <= at) {
        if (write(pty->channel->io.fd, &pty->settings.characters[VEOF], 1) != 1) return -1;
        drop_first_eof_mark(marks);
        pty->written_ms = now_ms();
        return 0;
    }
    if (marks->count > 0 && marks->offsets[0] - at < size) size = (size_t)(marks->offsets[0] - at);
    const unsigned char *newline = memchr(data, '\n', size);
    if (newline != NULL) size = (size_t)(newline - data) + 1;
    ssize_t count = write(pty->channel->io.fd, data, size);
    if (count > 0) pty->written_ms = now_ms();
    return count;
}

static ssize_t write_master(struct channel *channel, const void *buffer, size_t size) {
    struct pty *pty = active_pty;
    if (is_canonical(pty)) return write_line(pty, buffer, size);
    channel->receiver.marks.count = 0;
    if (size == 0) return would_block();
    ssize_t count = write(channel->io.fd, buffer, size);
    if (count > 0) pty->written_ms = now_ms();
    return count;
}

static const struct channel_operations pty_operations = {
    .read = read_master, .write = write_master, .writes_eof_marks = true};

void pty_install_operations(struct pty *pty) {
    active_pty = pty;
    pty->channel->operations = &pty_operations;
}
