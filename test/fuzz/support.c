/* Shared code of the fuzz targets; see support.h. */
#include "support.h"

#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

/* As in krg's programs, a write to a closed pipe must fail instead of ending the process. */
__attribute__((constructor)) static void ignore_broken_pipes(void) {
    signal(SIGPIPE, SIG_IGN);
}

bool next_message(struct reader *input, struct reader *message) {
    static unsigned char *copy;
    size_t size = read_u16(input);
    if (!input->ok) return false;
    if (size > bytes_left(input)) size = bytes_left(input);
    free(copy);
    copy = malloc(size);
    memcpy(copy, read_bytes(input, size), size);
    *message = make_reader(copy, size);
    return true;
}

bool next_frame(struct reader *input, struct frame *frame) {
    struct reader message;
    if (!next_message(input, &message)) return false;
    frame->type = read_u8(&message);
    frame->payload = message.pos;
    frame->size = bytes_left(&message);
    return true;
}

void discard_input(int fd) {
    static char buffer[65536];
    while (read(fd, buffer, sizeof buffer) > 0) continue;
}
