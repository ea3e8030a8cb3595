/* Counts the TCP and UDP sockets of a network namespace. See socket-counts.h. */
#include "sandbox/common/socket-counts.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct socket_counters open_socket_counters(void) {
    return (struct socket_counters){{open("/proc/thread-self/net/sockstat", O_RDONLY | O_CLOEXEC),
                                     open("/proc/thread-self/net/sockstat6", O_RDONLY | O_CLOEXEC)}};
}

/* Adds the number that follows `name` in `text` to `*sum`. Returns false if `name` is missing. */
static bool add_number(const char *text, const char *name, long *sum) {
    const char *at = strstr(text, name);
    if (at != NULL) *sum += strtol(at + strlen(name), NULL, 10);
    return at != NULL;
}

bool count_sockets(const struct socket_counters *counters, struct socket_counts *counts) {
    static const char *const NAMES[2][2] = {{"TCP: inuse ", "UDP: inuse "}, {"TCP6: inuse ", "UDP6: inuse "}};
    *counts = (struct socket_counts){0};
    for (int family = 0; family < 2; family++) {
        char text[1024];
        ssize_t size = pread(counters->fds[family], text, sizeof text - 1, 0);
        if (size <= 0) return false;
        text[size] = '\0';
        if (!add_number(text, NAMES[family][0], &counts->tcp) ||
            !add_number(text, NAMES[family][1], &counts->udp))
            return false;
    }
    return true;
}
