/*
 * Fuzzes the two lists with another node's values that krg-user-files parses: the file ranges to prefetch,
 * and socket options. Each message of the input is used as both.
 *
 * Links: user-files
 * Replaces: getdelim setsockopt
 * Covers: user-files/prefetch.c user-files/socket-options.c
 */
#include "user-files/prefetch.c"
#include "user-files/socket-options.c"

#include "isolation.h"

static struct reader remaining_input;

ssize_t __wrap_getdelim(char **line, size_t *size, int delimiter, FILE *stream) {
    struct reader message;
    if (!next_message(&remaining_input, &message)) return -1;
    *size = bytes_left(&message) + 1;
    *line = memset(realloc(*line, *size), 0, *size);
    read_field(&message, *line, *size - 1);
    return (ssize_t)*size;
}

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
    char *line = NULL;
    size_t size;
    REQUIRE(write(open("a", O_WRONLY | O_CREAT, 0600), "contents", 8) == 8 && mkfifo("b", 0600) == 0);
    root_fd = open(".", O_PATH);
    for (remaining_input = input; getdelim(&line, &size, '\0', stdin) > 0;) set_options(-1, line);
    remaining_input = input;
    run_prefetch_thread(NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
