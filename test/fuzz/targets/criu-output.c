/*
 * Fuzzes the readers of what a user's CRIU writes: the log readers of the shim and of krg-restart, and the
 * message reader of krg-restart. The input is used both as the log and as a sequence of messages.
 *
 * Links: shim
 * Replaces: fdopen
 * Covers: migration/restart/criu-reader.c migration/criu/criu-worker.c
 */
#include "migration/restart/criu-reader.c"

#include "guests/shim/restore.h"
#include "isolation.h"

static FILE *last_stream;

FILE *__real_fdopen(int fd, const char *mode);

/* parse_log() leaves its stream to the end of the process. */
FILE *__wrap_fdopen(int fd, const char *mode) {
    return last_stream = __real_fdopen(fd, mode);
}

static void read_logs(const struct criu_reader *reader, int output) {
    char text[CRIU_ERROR_BYTES];
    struct restore restore = {.log = open("log", O_RDONLY)};
    read_log_error(&restore, text, sizeof text);
    REQUIRE(strchr(text, '\n') == NULL);
    parse_log(open("log", O_RDONLY), output);
    fclose(last_stream);
    if (receive_result(reader, text, sizeof text)) REQUIRE(strchr(text, '\n') == NULL);
}

static void read_message(const struct criu_reader *reader, int output, const struct reader *message) {
    struct criu_response response;
    int criu[2];
    REQUIRE(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, criu) == 0);
    write(criu[0], message->pos, bytes_left(message));
    parse_messages(criu[1], output);
    if (receive_criu_response(reader, &response)) REQUIRE(strlen(response.stage) < sizeof response.stage);
    close(criu[0]);
    close(criu[1]);
}

static void play(struct reader input) {
    int results[2];
    REQUIRE(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, results) == 0);
    const struct criu_reader reader = {.socket = results[0]};
    write(open("log", O_WRONLY | O_CREAT, 0600), input.pos, bytes_left(&input));
    read_logs(&reader, results[1]);
    for (struct reader message; next_message(&input, &message);) read_message(&reader, results[1], &message);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
