/*
 * The parts of krg-user-files that read and set the socket options that CRIU does not restore. Another node
 * supplies the values, so the options are set without capabilities.
 */
#include "base/system/errors.h"
#include "migration/user-files/user-files.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <netinet/udp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* Options that older C libraries do not define. */
enum { TIMESTAMP_NEW = 63, TIMESTAMPNS_NEW = 64, TIMESTAMPING_NEW = 65, TX_REHASH = 74, RECEIVE_MARK = 75 };
enum { PASS_PIDFD = 76, RECEIVE_PRIORITY = 82, PASS_RIGHTS = 83 };
enum { IP_ERROR_EXTENSIONS = 26, IP_PORT_RANGE = 51 };
enum { IPV6_RECEIVE_FLOW = 11, IPV6_ALL_GROUPS = 29, IPV6_ERROR_EXTENSIONS = 31, IPV6_SEND_FLOW = 33 };
enum { TCP_BYTES_UNREAD = 36, TCP_MAX_RTO = 44, TCP_MIN_RTO = 45, TCP_MAX_ACK_DELAY = 46 };

/* The value of TCP_CONGESTION is a name, which travels as an index into this list. Only append to the list.
 */
enum { ALGORITHM_BYTES = 16 };
static const char ALGORITHMS[][ALGORITHM_BYTES] = {
    "",      "reno",     "cubic", "bbr", "bic",      "cdg",   "dctcp", "highspeed", "htcp",
    "hybla", "illinois", "lp",    "nv",  "scalable", "vegas", "veno",  "westwood",  "yeah"};
enum { ALGORITHM_COUNT = sizeof ALGORITHMS / sizeof *ALGORITHMS };

static const struct option {
    int level, name;
} OPTIONS[] = {{SOL_SOCKET, SO_TIMESTAMP},
               {SOL_SOCKET, SO_TIMESTAMPNS},
               {SOL_SOCKET, SO_TIMESTAMPING},
               {SOL_SOCKET, TIMESTAMP_NEW},
               {SOL_SOCKET, TIMESTAMPNS_NEW},
               {SOL_SOCKET, TIMESTAMPING_NEW},
               {SOL_SOCKET, SO_MAX_PACING_RATE},
               {SOL_SOCKET, SO_LOCK_FILTER},
               {SOL_SOCKET, SO_SELECT_ERR_QUEUE},
               {SOL_SOCKET, SO_BUSY_POLL},
               {SOL_SOCKET, TX_REHASH},
               {SOL_SOCKET, PASS_PIDFD},
               {SOL_SOCKET, PASS_RIGHTS},
               {IPPROTO_IP, IP_RECVERR},
               {IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT},
               {IPPROTO_IP, IP_PORT_RANGE},
               {IPPROTO_IP, IP_MTU_DISCOVER},
               {IPPROTO_IP, IP_MINTTL},
               {IPPROTO_IPV6, IPV6_RECVERR},
               {IPPROTO_IPV6, IPV6_TCLASS},
               {IPPROTO_IPV6, IPV6_UNICAST_HOPS},
               {IPPROTO_IPV6, IPV6_MTU_DISCOVER},
               {IPPROTO_IPV6, IPV6_MINHOPCOUNT},
               {IPPROTO_IPV6, IPV6_ADDR_PREFERENCES},
               {IPPROTO_IPV6, IPV6_AUTOFLOWLABEL},
               {IPPROTO_IPV6, IPV6_SEND_FLOW},
               {IPPROTO_TCP, TCP_CONGESTION},
               {IPPROTO_TCP, TCP_FASTOPEN},
               {IPPROTO_TCP, TCP_FASTOPEN_CONNECT},
               {IPPROTO_TCP, TCP_FASTOPEN_NO_COOKIE},
               {IPPROTO_TCP, TCP_WINDOW_CLAMP},
               {IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS},
               {IPPROTO_TCP, TCP_SAVE_SYN},
               {IPPROTO_TCP, TCP_TX_DELAY},
               {IPPROTO_TCP, TCP_MAX_RTO},
               {IPPROTO_TCP, TCP_MIN_RTO},
               {IPPROTO_TCP, TCP_MAX_ACK_DELAY},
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
               {SOL_SOCKET, RECEIVE_MARK},
               {SOL_SOCKET, RECEIVE_PRIORITY},
               {IPPROTO_IP, IP_PASSSEC},
               {IPPROTO_IP, IP_CHECKSUM},
               {IPPROTO_IP, IP_RECVFRAGSIZE},
               {IPPROTO_IP, IP_ERROR_EXTENSIONS},
               {IPPROTO_IP, IP_MULTICAST_IF},
               {IPPROTO_IP, IP_MULTICAST_ALL},
               {IPPROTO_IPV6, IPV6_2292PKTINFO},
               {IPPROTO_IPV6, IPV6_2292HOPLIMIT},
               {IPPROTO_IPV6, IPV6_RECVHOPOPTS},
               {IPPROTO_IPV6, IPV6_RECVRTHDR},
               {IPPROTO_IPV6, IPV6_RECVDSTOPTS},
               {IPPROTO_IPV6, IPV6_RECVPATHMTU},
               {IPPROTO_IPV6, IPV6_RECVORIGDSTADDR},
               {IPPROTO_IPV6, IPV6_RECVFRAGSIZE},
               {IPPROTO_IPV6, IPV6_RECEIVE_FLOW},
               {IPPROTO_IPV6, IPV6_ERROR_EXTENSIONS},
               {IPPROTO_IPV6, IPV6_DONTFRAG},
               {IPPROTO_IPV6, IPV6_ALL_GROUPS},
               {IPPROTO_UDP, UDP_NO_CHECK6_TX},
               {IPPROTO_UDP, UDP_NO_CHECK6_RX},
               {IPPROTO_UDP, UDP_SEGMENT},
               {IPPROTO_UDP, UDP_GRO}};
enum { OPTION_COUNT = sizeof OPTIONS / sizeof *OPTIONS, DATAGRAM_ONLY_COUNT = 36 };

static bool is_tcp_option(const struct option *option, int name) {
    return option->level == IPPROTO_TCP && option->name == name;
}

/* Returns 0 for an algorithm that is not in ALGORITHMS. */
static int read_algorithm(int fd) {
    char name[ALGORITHM_BYTES + 1] = "";
    int index = ALGORITHM_COUNT - 1;
    getsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, name, &(socklen_t){ALGORITHM_BYTES});
    while (index > 0 && strcmp(name, ALGORITHMS[index]) != 0) index--;
    return index;
}

static void write_option(int fd, const struct option *option, int value) {
    if (!is_tcp_option(option, TCP_CONGESTION))
        setsockopt(fd, option->level, option->name, &value, sizeof value);
    else if (value > 0 && value < ALGORITHM_COUNT)
        setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, ALGORITHMS[value], ALGORITHM_BYTES);
}

static int read_option(int fd, const struct option *option) {
    if (is_tcp_option(option, TCP_CONGESTION)) return read_algorithm(fd);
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

/*
 * For a connection, TCP_MAXSEG and TCP_WINDOW_CLAMP report the kernel's current values instead of the
 * program's settings. TCP_FASTOPEN_CONNECT has had its effect, and would defer the reconnection on the
 * target.
 */
static bool is_negotiated(int fd, const struct option *option) {
    if (!is_tcp_option(option, TCP_MAXSEG) && !is_tcp_option(option, TCP_WINDOW_CLAMP) &&
        !is_tcp_option(option, TCP_FASTOPEN_CONNECT))
        return false;
    /* The first byte of struct tcp_info is the state. */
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

static void set_options(int fd, SocketOption *const *options, size_t count) {
    for (size_t i = 0; i < count; i++) {
        const struct option option = {options[i]->level, options[i]->name};
        if (is_allowed_option(&option)) write_option(fd, &option, options[i]->value);
    }
}

void set_socket_options(const SocketSettings *request) {
    int *sockets = allocate_sockets(request->n_sockets);
    for (size_t i = 0; i < request->n_sockets; i++) sockets[i] = copy_socket(request->sockets[i]->descriptor);
    confine_command(OPEN_DESCRIPTORS);
    for (size_t i = 0; i < request->n_sockets; i++)
        set_options(sockets[i], request->sockets[i]->options, request->sockets[i]->n_options);
    free(sockets);
}
