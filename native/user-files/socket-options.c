/*
 * The parts of krg-user-files that read and set the socket options that CRIU does not restore. Another node
 * supplies the values, so the options are set without capabilities.
 */
#include "lib/errors.h"
#include "user-files/user-files.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <netinet/udp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum { TIMESTAMP_NEW = 63, TIMESTAMPNS_NEW = 64, TIMESTAMPING_NEW = 65, TCP_BYTES_UNREAD = 36 };

static const struct option {
    int level, name;
} OPTIONS[] = {{SOL_SOCKET, SO_TIMESTAMP},
               {SOL_SOCKET, SO_TIMESTAMPNS},
               {SOL_SOCKET, SO_TIMESTAMPING},
               {SOL_SOCKET, TIMESTAMP_NEW},
               {SOL_SOCKET, TIMESTAMPNS_NEW},
               {SOL_SOCKET, TIMESTAMPING_NEW},
               {SOL_SOCKET, SO_MAX_PACING_RATE},
               {IPPROTO_IP, IP_RECVERR},
               {IPPROTO_IP, IP_MTU_DISCOVER},
               {IPPROTO_IP, IP_MINTTL},
               {IPPROTO_IPV6, IPV6_RECVERR},
               {IPPROTO_IPV6, IPV6_TCLASS},
               {IPPROTO_IPV6, IPV6_UNICAST_HOPS},
               {IPPROTO_IPV6, IPV6_MTU_DISCOVER},
               {IPPROTO_TCP, TCP_USER_TIMEOUT},
               {IPPROTO_TCP, TCP_NOTSENT_LOWAT},
               {IPPROTO_TCP, TCP_LINGER2},
               {IPPROTO_TCP, TCP_SYNCNT},
               {IPPROTO_TCP, TCP_MAXSEG},
               {IPPROTO_TCP, TCP_DEFER_ACCEPT},
               {IPPROTO_TCP, TCP_BYTES_UNREAD},
               /* The remaining DATAGRAM_ONLY_COUNT options have no effect on stream sockets. */
               {SOL_SOCKET, SO_RXQ_OVFL},
               {IPPROTO_IP, IP_RECVTTL},
               {IPPROTO_IP, IP_RECVTOS},
               {IPPROTO_IP, IP_RECVOPTS},
               {IPPROTO_IP, IP_RETOPTS},
               {IPPROTO_IP, IP_RECVORIGDSTADDR},
               {IPPROTO_IP, IP_MULTICAST_TTL},
               {IPPROTO_IP, IP_MULTICAST_LOOP},
               {IPPROTO_IPV6, IPV6_RECVHOPLIMIT},
               {IPPROTO_IPV6, IPV6_RECVTCLASS},
               {IPPROTO_IPV6, IPV6_MULTICAST_HOPS},
               {IPPROTO_IPV6, IPV6_MULTICAST_LOOP},
               {IPPROTO_UDP, UDP_SEGMENT},
               {IPPROTO_UDP, UDP_GRO}};
enum { OPTION_COUNT = sizeof OPTIONS / sizeof *OPTIONS, DATAGRAM_ONLY_COUNT = 14 };

static int read_option(int fd, const struct option *option) {
    int value = 0;
    socklen_t size = sizeof value;
    return getsockopt(fd, option->level, option->name, &value, &size) == 0 ? value : 0;
}

static int cached_kind[3]; /* domain, type and protocol of the most recent socket */

/*
 * Whether the option can apply to the most recent socket. Skipping the other options saves time for a process
 * with a thousand connections.
 */
static bool is_applicable(const struct option *option) {
    bool matters = cached_kind[1] != SOCK_STREAM || option < OPTIONS + OPTION_COUNT - DATAGRAM_ONLY_COUNT;
    return matters &&
           (option->level == SOL_SOCKET || option->level == IPPROTO_IP || option->level == cached_kind[2] ||
            (option->level == IPPROTO_IPV6 && cached_kind[0] == AF_INET6));
}

/* Returns the option values of a new socket with the same domain, type and protocol as `fd`. */
static const int *default_values(int fd) {
    static const struct option KIND[] = {
        {SOL_SOCKET, SO_DOMAIN}, {SOL_SOCKET, SO_TYPE}, {SOL_SOCKET, SO_PROTOCOL}};
    static int values[OPTION_COUNT];
    int kind[3];
    for (int i = 0; i < 3; i++) kind[i] = read_option(fd, &KIND[i]);
    if (kind[0] == cached_kind[0] && kind[1] == cached_kind[1] && kind[2] == cached_kind[2]) return values;
    int fresh = socket(kind[0], kind[1] | SOCK_CLOEXEC, kind[2]);
    for (int i = 0; i < OPTION_COUNT; i++) values[i] = read_option(fresh, &OPTIONS[i]);
    for (int i = 0; i < 3; i++) cached_kind[i] = kind[i];
    if (fresh >= 0) close(fresh);
    return values;
}

/* For a connection, TCP_MAXSEG reports the negotiated segment size instead of the program's setting. */
static bool is_negotiated(int fd, const struct option *option) {
    /* The first byte of struct tcp_info is the state. */
    if (option->level != IPPROTO_TCP || option->name != TCP_MAXSEG) return false;
    const int state = read_option(fd, &(struct option){IPPROTO_TCP, TCP_INFO}) & 0xff;
    return state != TCP_CLOSE && state != TCP_LISTEN;
}

static void print_options(int fd) {
    SocketOption changed[OPTION_COUNT], *list[OPTION_COUNT];
    size_t count = 0;
    const int *defaults = default_values(fd);
    for (int i = 0; fd >= 0 && i < OPTION_COUNT; i++) {
        int value = is_applicable(&OPTIONS[i]) ? read_option(fd, &OPTIONS[i]) : defaults[i];
        if (value == defaults[i] || is_negotiated(fd, &OPTIONS[i])) continue;
        changed[count] =
            *CONTROL(socket_option, .level = OPTIONS[i].level, .name = OPTIONS[i].name, .value = value);
        list[count] = &changed[count];
        count++;
    }
    print_result(CONTROL(socket_options, .n_options = count, .options = list));
}

void query_socket_options(const ExpectedDescriptors *query) {
    for (size_t i = 0; i < query->n_descriptors; i++) {
        int fd = copy_expected_descriptor(query->descriptors[i]);
        print_options(fd);
        if (fd >= 0) close(fd);
    }
}

static bool is_allowed_option(const struct option *option) {
    int at = 0;
    while (at < OPTION_COUNT && (OPTIONS[at].level != option->level || OPTIONS[at].name != option->name))
        at++;
    return at < OPTION_COUNT;
}

static void set_options(int fd, const char *text) {
    struct option option;
    int value, length = 0;
    for (; sscanf(text, "%d.%d=%d%n", &option.level, &option.name, &value, &length) == 3; text += length) {
        if (is_allowed_option(&option)) setsockopt(fd, option.level, option.name, &value, sizeof value);
        if (text[length] == ',') length++;
    }
}

void set_socket_options(char *const *args, size_t count) {
    int *sockets = copy_sockets(args, count, 2);
    confine_command(OPEN_DESCRIPTORS);
    for (size_t i = 0; i < count / 2; i++) set_options(sockets[i], args[2 * i + 1]);
    free(sockets);
}
