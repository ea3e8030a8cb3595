/*
 * Fuzzes the stream frames between a deputy and a shim, on one channel of each kind. Each message of the
 * input is a frame. A frame of type 0 instead makes the local program write the payload to its streams.
 *
 * Covers: transport/streams/channel-frames.c transport/streams/channel.c transport/streams/shared-pipes.c
 */
#include "support.h"
#include "transport/streams/channel-frames.h"

#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

static const struct {
    enum channel_kind kind;
    int directions;
    bool is_shared;
} CHANNELS[] = {{KIND_PIPE, DIRECTION_IN, true},
                {KIND_PIPE, DIRECTION_OUT, true},
                {KIND_SOCK, DIRECTION_IN | DIRECTION_OUT, false},
                {KIND_TTY, DIRECTION_IN | DIRECTION_OUT, false}};
enum { CHANNEL_COUNT = sizeof CHANNELS / sizeof *CHANNELS };

static struct streams streams;
static struct connection agent = {.fd = -1};
static int program_ends[CHANNEL_COUNT], agent_end;

/* Returns one end of a new socket pair, and stores the other end. */
static int open_pair(int *other_end) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) != 0) abort();
    *other_end = ends[1];
    return ends[0];
}

static void open_streams(void) {
    streams = (struct streams){.ready = true};
    connection_open(&agent, open_pair(&agent_end));
    for (unsigned i = 0; i < CHANNEL_COUNT; i++) {
        struct channel *channel =
            add_channel(&streams, i, CHANNELS[i].kind, CHANNELS[i].directions, DIRECTION_OUT);
        channel->io.fd = open_pair(&program_ends[i]);
        channel->shared = CHANNELS[i].is_shared;
    }
}

static void close_streams(void) {
    for (int i = 0; i < CHANNEL_COUNT; i++) {
        struct channel *channel = &streams.channels[i];
        close_channel(channel);
        close(program_ends[i]);
        free(channel->sender.ring.data);
        free(channel->receiver.ring.data);
        free(channel->receiver.unread.data);
    }
    close(agent_end);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct reader input = make_reader(data, size);
    open_streams();
    for (struct frame frame; next_frame(&input, &frame);) {
        handle_stream_frame(&streams, &frame, 1, &(struct hello_result){0});
        for (int i = 0; i < CHANNEL_COUNT; i++) {
            if (frame.type == 0) write(program_ends[i], frame.payload, frame.size);
            struct pollfd wanted = channel_poll(&streams.channels[i]);
            if (wanted.fd >= 0)
                channel_work(&streams.channels[i], frame.type == 0 ? wanted.events : wanted.events & POLLOUT);
        }
        send_streams(&streams, &agent);
        ring_drop(&agent.output, agent.output.length);
    }
    close_streams();
    return 0;
}
