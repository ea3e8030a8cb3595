/*
 * Discovers for krg-netproxy which ports are bound in a network namespace. Programs do not announce their
 * ports, so the proxy queries the kernel with sock_diag(7).
 */
#include "netproxy/listening-ports.h"

#include "lib/sock-diag.h"
#include "netproxy/sockets.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { FAMILIES = 2, LOOPBACK = 1 /* interface index of `lo` in every network namespace */ };

static int diag_fd;
/* /proc/net/sockstat and sockstat6, which count the sockets that have a port. */
static int sockstat_fds[FAMILIES];

bool init_listening_ports(void) {
    sockstat_fds[0] = open("/proc/self/net/sockstat", O_RDONLY | O_CLOEXEC);
    sockstat_fds[1] = open("/proc/self/net/sockstat6", O_RDONLY | O_CLOEXEC);
    diag_fd = open_sock_diag();
    return diag_fd >= 0;
}

/* Returns the number that follows `name` (such as "TCP: inuse ") in `text`, or -1. */
static long number_after(const char *text, const char *name) {
    const char *at = strstr(text, name);
    return at == NULL ? -1 : strtol(at + strlen(name), NULL, 10);
}

bool have_ports_changed(void) {
    static const char *const NAMES[FAMILIES][2] = {{"TCP: inuse ", "UDP: inuse "},
                                                   {"TCP6: inuse ", "UDP6: inuse "}};
    static long previous[FAMILIES][2];
    bool changed = false;
    for (int family = 0; family < FAMILIES; family++) {
        char text[1024];
        ssize_t size = pread(sockstat_fds[family], text, sizeof text - 1, 0);
        if (size <= 0) return true;
        text[size] = '\0';
        for (int protocol = 0; protocol < 2; protocol++) {
            long now = number_after(text, NAMES[family][protocol]);
            changed |= now != previous[family][protocol];
            previous[family][protocol] = now;
        }
    }
    return changed;
}

/*
 * Recognizes the UDP port reservations of remote/port-reservations.c, which are bound to the loopback device
 * and must not be listed as a guest's ports. Real traffic arrives through the TUN device instead.
 */
static bool is_port_placeholder(const struct inet_diag_msg *socket) {
    return socket->id.idiag_if == LOOPBACK;
}

size_t list_listening_ports(struct port *ports, size_t max) {
    size_t count = list_ports(diag_fd, IPPROTO_TCP, is_port_placeholder, ports, max);
    return count + list_ports(diag_fd, IPPROTO_UDP, is_port_placeholder, ports + count, max - count);
}
