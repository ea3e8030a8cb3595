/*
 * Creates the local ends of the shim's channels, and hands their state over when the guest migrates again.
 *
 * The shim is the parent of a migrated process tree (the guest) on the remote node. A channel is a pipe,
 * socket or terminal that the shim relays to the home node, or a shared file whose offset the shim reports.
 * The shim keeps one end of each pipe, socket and terminal, and the guest gets the other end. The plan
 * (plan.h) lists the channels, as the agent sent them in the PLAN and START frames.
 */
#include "shim/channel-ends.h"

#include "lib/errors.h"
#include "lib/frames.h"
#include "lib/root-opened-file.h"
#include "shim/guest-proc.h"
#include "shim/monitor-calls.h"
#include "shim/socket-ends.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/* A deputy that obeys the window can cause less: the window plus a drained pipe (UNREAD_MAX_BYTES). */
static const size_t MAX_QUEUED_INPUT_BYTES = 4 << 20;

static int make_pipe(struct channel *channel) {
    static struct channel_operations operations;
    int pair[2];
    if (pipe2(pair, O_CLOEXEC) != 0) {
        fail("cannot create a pipe: %s", strerror(errno));
        return -1;
    }
    bool reads = channel->directions == DIRECTION_IN;
    fdio_adopt(&channel->io, reads ? pair[1] : pair[0]);
    operations = plain_operations;
    operations.open_reader = monitor_open_guest_end;
    channel->operations = &operations;
    return reads ? pair[0] : pair[1];
}

static int make_terminal(struct ends *ends, struct channel *channel, const struct planned_channel *planned) {
    if (ends->pty.channel != NULL) {
        fail("a process tree can have at most one terminal");
        return -1;
    }
    if (planned->has_terminal) return pty_create(&ends->pty, channel, &planned->size, &planned->settings);
    return pty_create(&ends->pty, channel, NULL, NULL);
}

static int make_end(struct ends *ends, struct channel *channel, const struct planned_channel *planned,
                    const char *sandbox_pid) {
    switch (planned->kind) {
    case KIND_PIPE:
        if (planned->directions != (DIRECTION_IN | DIRECTION_OUT)) return make_pipe(channel);
        fail("channel %u: a pipe cannot be bidirectional", planned->id);
        return -1;
    case KIND_SOCK: return make_socket(channel, sandbox_pid);
    default: return make_terminal(ends, channel, planned);
    }
}

static bool open_files(struct ends *ends, const struct plan *plan) {
    for (int i = 0; i < plan->root_opened_count; i++) {
        int target_fd = -1, fd = reopen_root_opened(plan->root_opened[i], &target_fd);
        if (fd < 0) return false;
        ends->guest_ends[ends->count++] = (struct guest_end){.fd = fd, .target_fd = target_fd};
    }
    return true;
}

bool make_ends(struct ends *ends, const struct plan *plan, struct streams *streams) {
    for (int i = 0; i < plan->channel_count; i++) {
        const struct planned_channel *planned = &plan->channels[i];
        struct guest_end *end = &ends->guest_ends[ends->count];
        struct stat status;
        struct channel *channel =
            add_channel(streams, planned->id, planned->kind, planned->directions, DIRECTION_OUT);
        if (channel == NULL) return fail("channel %u: too many channels", planned->id);
        channel->shared = planned->shared;
        channel->receiver.max_queued_bytes = MAX_QUEUED_INPUT_BYTES;
        *end = (struct guest_end){.fd = -1, .target_fd = -1};
        ends->count++;
        if (planned->fd == CLOSED_BY_GUEST) {
            close_channel(channel);
            continue;
        }
        if (planned->kind == KIND_FILE) continue; /* CRIU reopens the file by path */
        end->fd = make_end(ends, channel, planned, plan->criu.sandbox_pid);
        if (end->fd < 0) return false;
        end->target_fd = planned->fd;
        if (fstat(end->fd, &status) != 0) continue;
        end->device = status.st_dev;
        end->inode = status.st_ino;
    }
    return open_files(ends, plan);
}

bool place_ends(const struct ends *ends) {
    int first_free_fd = 3, copies[MAX_CHANNELS + MAX_ROOT_OPENED];
    for (int i = 0; i < ends->count; i++)
        if (ends->guest_ends[i].target_fd >= first_free_fd) first_free_fd = ends->guest_ends[i].target_fd + 1;
    /*
     * First copy every descriptor above the target numbers, so that dup2 cannot overwrite a descriptor that
     * is still needed.
     */
    for (int i = 0; i < ends->count; i++) {
        if (ends->guest_ends[i].fd < 0) continue;
        copies[i] = fcntl(ends->guest_ends[i].fd, F_DUPFD_CLOEXEC, first_free_fd);
        if (copies[i] < 0) return false;
    }
    for (int i = 0; i < ends->count; i++)
        if (ends->guest_ends[i].fd >= 0 && dup2(copies[i], ends->guest_ends[i].target_fd) < 0) return false;
    return true;
}

void close_guest_ends(struct ends *ends) {
    for (int i = 0; i < ends->count; i++) {
        if (ends->guest_ends[i].fd >= 0) close(ends->guest_ends[i].fd);
        ends->guest_ends[i].fd = -1;
    }
}

void chown_ends(const struct ends *ends, const struct streams *streams, uint32_t pid) {
    uid_t user;
    gid_t group;
    if (!read_process_owner(pid, &user, &group)) return;
    for (int i = 0; i < streams->count; i++) {
        const struct channel *channel = &streams->channels[i];
        /* A failure only means that the program cannot reopen its pipe through /proc. */
        if (channel->kind == KIND_PIPE && channel->io.fd >= 0 && fchown(channel->io.fd, user, group) != 0)
            continue;
    }
    if (ends->pty.channel == NULL) return;
    int slave = pty_open_slave(&ends->pty, O_RDWR);
    if (slave < 0) return;
    if (fchown(slave, user, (gid_t)-1) == 0) fchmod(slave, 0620);
    close(slave);
}

size_t drain_unread(struct ends *ends, struct channel *channel, unsigned char *buffer, size_t size) {
    size_t length = 0;
    if (channel->io.fd < 0) return 0;
    if (channel->kind == KIND_TTY) return pty_drain_unread(&ends->pty, buffer, size);
    bool socket = channel->kind == KIND_SOCK;
    int fd = monitor_open_guest_end(channel);
    if (fd < 0) return 0;
    while (length < size) {
        ssize_t count = socket ? recv(fd, buffer + length, size - length, MSG_DONTWAIT)
                               : read(fd, buffer + length, size - length);
        if (count <= 0) break;
        length += (size_t)count;
    }
    close(fd);
    return length;
}

void adopt_guest_files(const struct plan *plan, struct streams *streams) {
    for (int i = 0; i < plan->channel_count; i++) {
        const struct planned_channel *planned = &plan->channels[i];
        if (planned->kind == KIND_FILE && planned->fd != CLOSED_BY_GUEST)
            find_channel(streams, planned->id)->io.fd =
                copy_descriptor(plan, planned->holder, planned->holder_fd);
    }
}

void receive_guest_files(struct streams *streams) {
    for (int i = 0; i < streams->count; i++)
        if (streams->channels[i].kind == KIND_FILE)
            streams->channels[i].io.fd = monitor_open_guest_end(&streams->channels[i]);
}

/*
 * STATE frames. When the guest migrates onward, this shim drains the guest's pipes and sends the buffered
 * data and the offsets to the next shim, which refills new pipes.
 */

enum { STATE_IN_EOF = 1, STATE_IN_READER_CLOSED = 2, STATE_OUT_EOF = 4, STATE_OUT_READER_CLOSED = 8 };

/* The default maximum size of a pipe (fs.pipe-max-size). Socket buffers are smaller. */
static const size_t UNREAD_MAX_BYTES = 1 << 20;
/*
 * The maximum stream data in one entry of a STATE frame. Two such entries and the signal sequence numbers of
 * all processes (struct signal_count) fit in one frame.
 */
static const size_t PIECE_MAX_BYTES = 400000;
static const size_t ENTRY_BYTES = 27;

static void drain_input(struct ends *ends, struct channel *channel, unsigned char *buffer) {
    size_t size = drain_unread(ends, channel, buffer, UNREAD_MAX_BYTES);
    channel->receiver.drained = size;
    ring_prepend(&channel->receiver.ring, buffer, size);
}

void drain_streams(struct ends *ends, struct streams *streams) {
    unsigned char *buffer = malloc(UNREAD_MAX_BYTES);
    if (buffer == NULL) kill_self();
    for (int i = 0; i < streams->count; i++) {
        struct channel *channel = &streams->channels[i];
        /*
         * Drain the output first, because draining a terminal's input briefly takes the foreground away from
         * the guest.
         */
        channel->read_paused = false;
        if (channel->sender.exists) channel_read(channel, channel->sender.ring.length + UNREAD_MAX_BYTES);
        if (channel->kind == KIND_TTY) pty_flush_pending_cr(&ends->pty);
        if (channel->receiver.exists && !channel->receiver.reader_closed) drain_input(ends, channel, buffer);
    }
    free(buffer);
}

/* How many input and output bytes of one channel have been written to STATE frames. */
struct progress {
    size_t in_done, out_done;
};

static size_t min_size(size_t a, size_t b) {
    return a < b ? a : b;
}

static uint8_t state_flags(const struct channel *channel) {
    const struct sender *sender = &channel->sender;
    const struct receiver *receiver = &channel->receiver;
    /*
     * STATE carries only the input that was drained from the guest's end. The home node retransmits any later
     * input, and must then retransmit the EOF too.
     */
    bool fully_drained = receiver->drained == receiver->ring.length;
    return (uint8_t)((receiver->eof && fully_drained ? STATE_IN_EOF : 0) |
                     (receiver->reader_closed ? STATE_IN_READER_CLOSED : 0) |
                     (sender->eof ? STATE_OUT_EOF : 0) |
                     (sender->reader_closed ? STATE_OUT_READER_CLOSED : 0));
}

/*
 * Writes one entry with up to PIECE_MAX_BYTES of the channel's data, and returns the position after the
 * entry. Layout: u16 channel, u8 flags, u64 input end offset, u32 input length, input, u64 output start
 * offset, u32 output length, output.
 */
static unsigned char *write_entry(unsigned char *at, const struct channel *channel,
                                  struct progress *progress) {
    const struct receiver *receiver = &channel->receiver;
    size_t in = min_size(receiver->drained - progress->in_done, PIECE_MAX_BYTES);
    size_t out = min_size(channel->sender.ring.length - progress->out_done, PIECE_MAX_BYTES - in);
    at = write_u8(write_u16(at, channel->id), state_flags(channel));
    at = write_u64(at, written_bytes(receiver) + progress->in_done + in);
    at = write_u32(at, (uint32_t)in);
    ring_copy(&receiver->ring, progress->in_done, at, in);
    at = write_u64(at + in, channel->sender.base + progress->out_done);
    at = write_u32(at, (uint32_t)out);
    ring_copy(&channel->sender.ring, progress->out_done, at, out);
    progress->in_done += in;
    progress->out_done += out;
    return at + out;
}

static bool is_complete(const struct channel *channel, const struct progress *progress) {
    return progress->in_done == channel->receiver.drained &&
           progress->out_done == channel->sender.ring.length;
}

/*
 * Fills one frame with entries, starting at channel index *next. Returns true when all channels have been
 * written.
 */
static bool write_entries(unsigned char **at, const unsigned char *limit, struct streams *streams, int *next,
                          struct progress *progress) {
    unsigned char *count_at = *at;
    uint16_t count = 0;
    bool fits = true;
    *at += sizeof count;
    for (; fits && *next < streams->count; ++*next, *progress = (struct progress){0, 0}) {
        const struct channel *channel = &streams->channels[*next];
        bool complete = channel->kind == KIND_FILE;
        while (!complete && (fits = (size_t)(limit - *at) >= PIECE_MAX_BYTES + ENTRY_BYTES)) {
            *at = write_entry(*at, channel, progress);
            count++;
            complete = is_complete(channel, progress);
        }
        if (!complete) break;
    }
    write_u16(count_at, count);
    return *next == streams->count;
}

void send_state(struct relay *relay) {
    struct streams *streams = &relay->streams;
    struct progress progress = {0, 0};
    unsigned char *entries = malloc(FRAME_MAX_BYTES), head[2 + MAX_SIGNAL_COUNTS * 8];
    size_t capacity = FRAME_MAX_BYTES - sizeof head - 1;
    if (entries == NULL) kill_self();
    int next = 0;
    for (bool done = false; !done;) {
        unsigned char *at = entries;
        done = write_entries(&at, entries + capacity, streams, &next, &progress);
        const unsigned char *head_end =
            done ? write_signal_counts(head, streams) : write_u32(head, STATE_CONTINUES);
        queue_frame(&relay->connection, FRAME_STATE, head, (size_t)(head_end - head), entries,
                    (size_t)(at - entries));
    }
    free(entries);
}

void store_state_frame(struct saved_state *saved, const struct frame *frame) {
    unsigned char *data = realloc(saved->data, saved->size + sizeof(uint32_t) + frame->size);
    if (data == NULL) kill_self();
    unsigned char *at = write_u32(data + saved->size, (uint32_t)frame->size);
    write_bytes(at, frame->payload, frame->size);
    saved->data = data;
    saved->size += sizeof(uint32_t) + frame->size;
}

/*
 * A channel that is in STATE but not in the plan has been closed by the guest. The channel is added without a
 * descriptor, because the home node may still be waiting for its output.
 */
static struct channel *find_or_add(struct streams *streams, uint16_t id) {
    struct channel *channel = find_channel(streams, id);
    if (channel != NULL) return channel;
    channel = add_channel(streams, id, KIND_PIPE, DIRECTION_IN | DIRECTION_OUT, DIRECTION_OUT);
    if (channel == NULL) return NULL;
    close_channel(channel);
    return channel;
}

static void apply_input(struct receiver *receiver, uint64_t received, const unsigned char *pending,
                        size_t size, int flags) {
    receiver->received = received;
    receiver->eof = (flags & STATE_IN_EOF) != 0;
    receiver->reader_closed |= (flags & STATE_IN_READER_CLOSED) != 0;
    if (receiver->exists && !receiver->reader_closed && size > 0) ring_append(&receiver->ring, pending, size);
}

static void apply_output(struct sender *sender, uint64_t base, const unsigned char *pending, size_t size,
                         int flags) {
    sender->reader_closed = (flags & STATE_OUT_READER_CLOSED) != 0;
    sender->eof |= (flags & STATE_OUT_EOF) != 0;
    if (!sender->exists || sender->reader_closed) return;
    /* The first entry of a channel sets the base offset, and later entries append data. */
    if (sender->ring.length == 0) sender->base = sender->sent = base;
    if (size > 0) ring_append(&sender->ring, pending, size);
}

static bool apply_entry(struct streams *streams, struct reader *reader) {
    uint16_t id = read_u16(reader);
    int flags = read_u8(reader);
    uint64_t received = read_u64(reader);
    uint32_t in_size = read_u32(reader);
    const unsigned char *in = read_bytes(reader, in_size);
    uint64_t base = read_u64(reader);
    uint32_t out_size = read_u32(reader);
    const unsigned char *out = read_bytes(reader, out_size);
    if (!reader->ok) return fail("STATE is truncated");
    struct channel *channel = find_or_add(streams, id);
    if (channel == NULL) return fail("STATE has too many channels");
    apply_input(&channel->receiver, received, in, in_size, flags);
    apply_output(&channel->sender, base, out, out_size, flags);
    return true;
}

static bool apply_signal_counts(struct streams *streams, struct reader *reader) {
    for (unsigned remaining = read_u16(reader); remaining > 0 && reader->ok; remaining--) {
        if (streams->signal_counts_length == MAX_SIGNAL_COUNTS) return fail("STATE has too many processes");
        struct signal_count *count = &streams->signal_counts[streams->signal_counts_length++];
        count->pid = read_u32(reader);
        count->last_seq = read_u32(reader);
    }
    return true;
}

static bool apply_frame(struct streams *streams, struct reader *reader) {
    struct reader lookahead = *reader;
    if (read_u32(&lookahead) == STATE_CONTINUES && lookahead.ok) *reader = lookahead;
    else if (!apply_signal_counts(streams, reader)) return false;
    for (unsigned remaining = read_u16(reader); remaining > 0; remaining--)
        if (!apply_entry(streams, reader)) return false;
    return reader->ok || fail("STATE is truncated");
}

bool apply_state(struct saved_state *saved, struct streams *streams) {
    struct reader all = saved->data == NULL ? (struct reader){0} : make_reader(saved->data, saved->size);
    bool ok = true;
    while (ok && bytes_left(&all) > 0) {
        uint32_t size = read_u32(&all);
        const unsigned char *payload = read_bytes(&all, size);
        struct reader reader = make_reader(payload, size);
        ok = payload != NULL && apply_frame(streams, &reader);
    }
    free(saved->data);
    *saved = (struct saved_state){NULL, 0};
    for (int i = 0; i < streams->count; i++) close_finished(&streams->channels[i]);
    return ok;
}
