/*
 * Fuzzes the requests of a compromised home endpoint to the broker of the network proxy, with a real routing
 * table in a private network namespace. No request may lead to the home node itself, except for its name
 * server, nor to a virtual machine or a metadata service. Each message of the input is a u8 that says whether
 * a socket is attached, and one packet for the broker: a `struct request` or a datagram.
 *
 * Links: netproxy
 * Replaces: connect sendto fopen
 * Covers: netproxy/home/broker.c netproxy/home/address-filter.c
 */
#include "netproxy/home/broker.c"

#include "isolation.h"

#include <stdio.h>
#include <stdlib.h>

/* `wan` has the default route, `vpn` is an IP tunnel, and `machines` leads to the home's virtual machines. */
__attribute__((constructor)) static void set_up_network(void) {
    enter_private_network();
    REQUIRE(system("PATH=$PATH:/usr/sbin:/sbin; "
                   "add() { ip tuntap add $1 mode $2 && ip link set $1 up && ip address add $3 dev $1; }; "
                   "add wan tap 10.0.0.1/16 && add vpn tun 10.1.0.1/16 && add cluster tap 10.2.0.1/16 && "
                   "add machines tap 10.3.0.1/16 && ip route add default dev wan && "
                   "{ ip address add fd01::1/64 dev wan nodad && ip -6 route add default dev wan || true; } "
                   "2>/dev/null") == 0);
}

FILE *__real_fopen(const char *path, const char *mode);

FILE *__wrap_fopen(const char *path, const char *mode) {
    static char resolver[] = "search example.org\nnameserver 127.0.0.53\n";
    if (strcmp(path, "/etc/resolv.conf") != 0) return __real_fopen(path, mode);
    return fmemopen(resolver, strlen(resolver), "r");
}

static bool is_in_ipv4_network(const struct address *address, const char *prefix) {
    return address->family == 4 && memcmp(address->bytes, prefix, 2) == 0;
}

/* bind(2) succeeds only for the addresses of this machine, including the wildcard and multicast addresses. */
int __wrap_connect(int fd, const struct sockaddr *address, socklen_t size) {
    union socket_address copy;
    REQUIRE(address->sa_family == AF_INET || address->sa_family == AF_INET6);
    memcpy(&copy, address, size);
    const struct address remote = from_sockaddr(&copy);
    if (remote.family == 4 && memcmp(remote.bytes, "\x7f\0\0\x35", 4) == 0 && remote.port == htons(53))
        return 0;
    REQUIRE(!is_in_ipv4_network(&remote, "\x0a\x03") && !is_in_ipv4_network(&remote, "\xa9\xfe"));
    copy.ipv4.sin_port = 0;
    int probe = socket(address->sa_family, SOCK_DGRAM, 0);
    REQUIRE(bind(probe, &copy.any, size) != 0);
    close(probe);
    return 0;
}

ssize_t __wrap_sendto(int fd, const void *bytes, size_t size, int flags, const struct sockaddr *address,
                      socklen_t length) {
    REQUIRE(size <= MAX_DATAGRAM_BYTES);
    return __wrap_connect(fd, address, length);
}

/* The broker exits after the last packet. The packets of an input are too few to fill the socket's buffer. */
static void play(struct reader input) {
    enum { MAX_PACKETS = 32 };
    struct reader message;
    int ends[2], attached = socket(AF_INET, SOCK_DGRAM, 0);
    REQUIRE(restrict_network("cluster") && socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends) == 0);
    for (int i = 0; i < MAX_PACKETS && next_message(&input, &message); i++) {
        int fd = read_u8(&message) != 0 ? attached : -1;
        send_with_fd(ends[0], message.pos, bytes_left(&message), fd);
    }
    REQUIRE(shutdown(ends[0], SHUT_WR) == 0);
    serve(ends[1]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    return run_isolated(play, data, size);
}
