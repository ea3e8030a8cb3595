/*
 * Feeds a fuzz input to the real event loop of a shim or a deputy, one message per iteration. A target that
 * includes this file must replace ppoll, and define play_event().
 */
#pragma once
#include "isolation.h"
#include "transport/streams/relay-loop.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

/*
 * A message of the input is a frame, unless its type is one of these events. The first two events have a u8
 * channel ID, and act on the local program's end of that channel. A target's own events follow.
 */
enum { EVENT_WRITE = 200, EVENT_CLOSE, FIRST_OWN_EVENT };

static void play_event(uint8_t type, struct reader payload);

static struct reader remaining_input;
static int agent_end, program_ends[MAX_CHANNELS], program_end_count;

static void discard_input(int fd) {
    char buffer[4096];
    read(fd, buffer, sizeof buffer);
}

static void play_frame(const struct frame *frame) {
    struct reader payload = make_reader(frame->payload, frame->size);
    if (frame->type < EVENT_WRITE)
        return (void)send_frame(agent_end, frame->type, frame->payload, frame->size);
    if (frame->type >= FIRST_OWN_EVENT) return play_event(frame->type, payload);
    int *end = &program_ends[read_u8(&payload) % program_end_count];
    if (frame->type == EVENT_CLOSE) {
        close(*end);
        *end = -1;
    }
    write(*end, payload.pos, bytes_left(&payload));
    discard_input(*end);
}

int __wrap_ppoll(struct pollfd *pollfds, nfds_t count, const struct timespec *timeout, const sigset_t *mask) {
    struct frame frame;
    if (!next_frame(&remaining_input, &frame)) exit(0);
    discard_input(agent_end);
    play_frame(&frame);
    return poll(pollfds, count, 0);
}

/* Registers the local program's end of the channel with the next ID. */
static void add_program_end(int fd) {
    REQUIRE(fcntl(fd, F_SETFL, O_NONBLOCK) == 0);
    program_ends[program_end_count++] = fd;
}

static _Noreturn void run_relay(struct relay *relay, const struct relay_role *role, uint32_t pid,
                                struct reader input) {
    int pair[2];
    REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair) == 0);
    remaining_input = input;
    agent_end = pair[1];
    relay_prepare(relay, role, -1, pid);
    connection_open(&relay->connection, pair[0]);
    relay_run(relay);
}
