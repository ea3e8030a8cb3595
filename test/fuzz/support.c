/* Shared code of the fuzz targets; see support.h. */
#include "support.h"

#include <net/if.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <unistd.h>

/* As in krg's programs, a write to a closed pipe must fail instead of ending the process. */
__attribute__((constructor)) static void ignore_broken_pipes(void) {
    signal(SIGPIPE, SIG_IGN);
}

/* The copy of a message outlives an input, so isolation.c must not track the copy. */
void *__real_malloc(size_t size);

bool next_message(struct reader *input, struct reader *message) {
    static unsigned char *copy;
    size_t size = read_u16(input);
    if (!input->ok) return false;
    if (size > bytes_left(input)) size = bytes_left(input);
    free(copy);
    copy = __real_malloc(size);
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

void enter_private_network(void) {
    struct ifreq loopback = {.ifr_name = "lo", .ifr_flags = IFF_UP};
    if (unshare(CLONE_NEWNET) != 0) abort();
    int control = socket(AF_INET, SOCK_DGRAM, 0);
    if (ioctl(control, SIOCSIFFLAGS, &loopback) != 0) abort();
    close(control);
}

void enter_private_directory(const char *path) {
    if (unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        mount("fuzz", path, "tmpfs", 0, "size=16m,nr_inodes=4096") != 0)
        abort();
}
