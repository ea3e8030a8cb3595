/*
 * Fuzzes the two lists with another node's values that krg-user-files applies: the file ranges to prefetch,
 * and socket options. Each message of the input is decoded as both PrefetchRanges and SocketOptions.
 *
 * Links: user-files
 * Replaces: setsockopt
 * Covers: migration/user-files/prefetch.c migration/user-files/socket-options.c
 */
#include "migration/user-files/prefetch.c"
#include "migration/user-files/socket-options.c"

#include "isolation.h"

/* No option may attach a program, bind to a device, or bypass a limit. */
int __wrap_setsockopt(int fd, int level, int name, const void *value, socklen_t size) {
    REQUIRE(size == (level == IPPROTO_TCP && name == TCP_CONGESTION ? ALGORITHM_BYTES : sizeof(int)));
    REQUIRE(level != SOL_SOCKET || (name != SO_ATTACH_BPF && name != SO_BINDTOIFINDEX && name != SO_MARK &&
                                    name != SO_RCVBUFFORCE && name != SO_SNDBUFFORCE));
    REQUIRE(!(level == IPPROTO_IP && name == IP_TRANSPARENT) &&
            !(level == IPPROTO_TCP && name == TCP_REPAIR));
    return 0;
}

static void play(struct reader input) {
    REQUIRE(write(open("a", O_WRONLY | O_CREAT, 0600), "contents", 8) == 8 && mkfifo("b", 0600) == 0);
    root_fd = open(".", O_PATH);
    for (struct reader message; next_message(&input, &message);) {
        static unsigned char payload[UINT16_MAX];
        const struct frame frame = {.payload = payload, .size = bytes_left(&message)};
        read_field(&message, payload, frame.size);
        SocketOptions *options = UNPACK(socket_options, &frame);
        if (options != NULL) set_options(-1, options->options, options->n_options);
        free_control(options);
        PrefetchRanges *ranges = UNPACK(prefetch_ranges, &frame);
        next_range = 0;
        if (ranges != NULL) run_prefetch_thread(ranges);
        free_control(ranges);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
