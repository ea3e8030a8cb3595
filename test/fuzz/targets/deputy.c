/*
 * Fuzzes the deputy with the frames of the shim and the agent, on real sockets, a terminal and a file. The
 * deputy neither forks nor signals itself.
 *
 * Links: deputy
 * Replaces: ppoll sentinel_work kill_self
 * Covers: guests/deputy/main.c guests/deputy/signals.c guests/deputy/terminal.c guests/deputy/checkpoints.c
 * transport/streams/replay-buffer.c
 */
#include "base/system/linux-calls.h"
#include "relay-link.h"

#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>

/* Evaluates the arguments of a system call, without making the call. */
static int skip_call(long first, ...) {
    return 0;
}

#define syscall skip_call
#define prctl skip_call
#define setrlimit skip_call
#define fork() 0 /* continues as the stream holder */
#define main deputy_main
#include "guests/deputy/main.c"
#include "guests/deputy/signals.c"
#undef main

enum { GUEST_PID = 2 };
enum { EVENT_SIGNAL = FIRST_OWN_EVENT }; /* u8 signal number, i8 code */

static int signal_end;

void __wrap_sentinel_work(struct sentinel *sentinel, struct signal_queue *signals, int listener) {
}

/* The deputy calls this function after the signal that should have killed the deputy. */
void __wrap_kill_self(void) {
    exit(0);
}

static void play_event(uint8_t type, struct reader payload) {
    struct signalfd_siginfo info = {.ssi_signo = 1 + read_u8(&payload) % 64};
    info.ssi_code = (int8_t)read_u8(&payload);
    if (type == EVENT_SIGNAL) write(signal_end, &info, sizeof info);
}

static void add_home_channel(struct streams *streams, char *kind, char *direction, bool is_shared, int fd,
                             int program_end) {
    REQUIRE(
        add_planned_channel(streams, CONTROL(planned_channel, .id = (uint32_t)streams->count, .kind = kind,
                                             .direction = direction, .fd = fd, .is_shared = is_shared)));
    add_program_end(program_end);
}

static void add_channels(struct streams *streams) {
    int in[2], out[2], pair[2], master = open("/dev/pts/ptmx", O_RDWR | O_NOCTTY);
    int file = open("file", O_RDWR | O_CREAT, 0600);
    REQUIRE(pipe2(in, O_NONBLOCK) == 0 && pipe2(out, O_NONBLOCK) == 0 && unlockpt(master) == 0);
    REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair) == 0);
    int slave = ioctl(master, TIOCGPTPEER, O_RDWR | O_NOCTTY | O_NONBLOCK);
    add_home_channel(streams, "pipe", "in", true, in[0], in[1]);
    add_home_channel(streams, "pipe", "out", true, out[1], out[0]);
    add_home_channel(streams, "sock", "io", false, pair[0], pair[1]);
    add_home_channel(streams, "tty", "io", false, slave, master);
    add_home_channel(streams, "file", "out", false, file, dup(file));
    add_home_channel(streams, "file", "out", true, dup(file), dup(file));
}

static void play(struct reader input) {
    static struct deputy deputy;
    struct streams *streams = &deputy.relay.streams;
    int signals[2];
    REQUIRE(pipe2(signals, O_NONBLOCK) == 0);
    signal_end = signals[1];
    deputy.signals.fd = signals[0];
    deputy.signals.next_seq = 1;
    deputy.sentinel.fd = -1;
    add_channels(streams);
    open_channels(streams, CONTROL(deputy_plan, .pid = GUEST_PID));
    home_tty_prepare(&deputy.tty, streams);
    streams->ready = true;
    run_relay(&deputy.relay, &ROLE, GUEST_PID, input);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
