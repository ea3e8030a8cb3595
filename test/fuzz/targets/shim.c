/*
 * Fuzzes the shim's relay with the frames of the agent and the home node, the STATE of the previous shim, and
 * CRIU's messages. The shim starts as after PLAN, with real pipes, a socket and a terminal. The monitor is
 * replaced, so no process gets a signal.
 *
 * Links: shim
 * Replaces: ppoll perform_request split_shim make_socket
 * Covers: guests/shim/main.c guests/shim/guest.c guests/shim/channel-ends.c guests/shim/terminal.c
 * guests/shim/lease.c guests/shim/plan.c Covers: migration/criu/criu-worker.c transport/streams/relay-loop.c
 * transport/streams/terminal-settings.c
 */
#define main shim_main
#include "guests/shim/main.c"
#undef main

#include "migration/criu/criu-worker.h"
#include "relay-link.h"

enum { ROOT_PID = 2, CRIU_PID = 3 };
enum {
    EVENT_CRIU_MESSAGE = FIRST_OWN_EVENT,
    EVENT_CHILD, /* u8 PID, u16 wait status */
    EVENT_PLAN,  /* a PLAN for another shim, which is only checked */
};

static const struct planned_channel CHANNELS[] = {{0, KIND_PIPE, DIRECTION_IN, 3, .shared = true},
                                                  {1, KIND_PIPE, DIRECTION_OUT, 4, .shared = true},
                                                  {2, KIND_SOCK, DIRECTION_IN | DIRECTION_OUT, 5},
                                                  {3, KIND_TTY, DIRECTION_IN | DIRECTION_OUT, 6}};

static struct shim shim;
static struct monitor_reply next_child;
static int criu_end;

bool __wrap_split_shim(struct shim *unsplit) {
    return true;
}

/* The original needs root, to enter the sandbox's network namespace. */
int __wrap_make_socket(struct channel *channel, const char *sandbox_holder) {
    int pair[2];
    REQUIRE(socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0);
    channel->io = (struct fdio){.fd = pair[0], .private_fd = -1, .socket = true};
    return pair[1];
}

int __wrap_perform_request(struct shim *unused, const struct monitor_request *request,
                           struct monitor_reply *reply) {
    *reply = (struct monitor_reply){.ok = true, .facts = {.is_below_root = request->pid % 2 == 0}};
    if (request->operation == MONITOR_WAIT) {
        *reply = next_child;
        next_child.pid = 0;
    }
    bool opens_end = request->operation == MONITOR_OPEN_GUEST_END && request->channel_id < program_end_count;
    return opens_end ? dup(program_ends[request->channel_id]) : -1;
}

static void play_event(uint8_t type, struct reader payload) {
    const struct frame frame = {FRAME_PLAN, payload.pos, bytes_left(&payload)};
    if (type == EVENT_CRIU_MESSAGE) send(criu_end, frame.payload, frame.size, MSG_DONTWAIT);
    if (type == EVENT_PLAN) read_plan(&frame, calloc(1, sizeof(struct plan)));
    swrk_receive(criu_end, (unsigned char[1]){0}, 1);
    if (type != EVENT_CHILD) return;
    next_child.pid = read_u8(&payload);
    next_child.wait_status = read_u16(&payload);
    reap_children(&shim);
}

static void play(struct reader input) {
    memcpy(shim.plan.channels, CHANNELS, sizeof CHANNELS);
    shim.plan.channel_count = sizeof CHANNELS / sizeof *CHANNELS;
    REQUIRE(make_ends(&shim.ends, &shim.plan, &shim.relay.streams));
    for (int i = 0; i < shim.ends.count; i++) add_program_end(dup(shim.ends.guest_ends[i].fd));
    REQUIRE(swrk_pair(&shim.restore.socket, &criu_end));
    shim.restore.criu = CRIU_PID;
    shim.restore.log = shim.child_events = -1;
    shim.relay.paused = true;
    run_relay(&shim.relay, &ROLE, ROOT_PID, input);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
