/*
 * Fuzzes the addresses that an untrusted node asks the broker of the network proxy to reach, with a real
 * routing table in a private network namespace. No request may lead to the home node itself. The input is a
 * u8 operation and a `struct address`.
 *
 * Links: netproxy
 * Replaces: connect sendto
 * Covers: netproxy/home/broker.c netproxy/home/address-filter.c
 */
#include "netproxy/home/broker.c"

#include "isolation.h"

#include <stdlib.h>

/* bind(2) succeeds only for the addresses of this machine, including the wildcard and multicast addresses. */
int __wrap_connect(int fd, const struct sockaddr *address, socklen_t size) {
    union socket_address copy;
    REQUIRE(address->sa_family == AF_INET || address->sa_family == AF_INET6);
    memcpy(&copy, address, size);
    copy.ipv4.sin_port = 0;
    int probe = socket(address->sa_family, SOCK_DGRAM, 0);
    REQUIRE(bind(probe, &copy.any, size) != 0);
    close(probe);
    return 0;
}

ssize_t __wrap_sendto(int fd, const void *bytes, size_t size, int flags, const struct sockaddr *address,
                      socklen_t length) {
    return __wrap_connect(fd, address, length);
}

/* The empty /etc has no name server that the filter would allow. */
static void set_up_network(void) {
    enter_private_network();
    REQUIRE(system("PATH=$PATH:/usr/sbin:/sbin; ip tuntap add wan mode tap && ip link set wan up && "
                   "ip address add 10.0.0.1/24 dev wan && ip route add default dev wan && "
                   "{ ip address add fd01::1/64 dev wan nodad && ip -6 route add default dev wan || true; } "
                   "2>/dev/null") == 0);
    enter_private_directory("/etc");
    REQUIRE(restrict_network(NULL));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct reader input = make_reader(data, size);
    struct request request = {.operation = read_u8(&input)};
    if (!is_network_restricted()) set_up_network();
    read_field(&input, &request.remote, sizeof request.remote);
    if (input.ok) perform(&request, -1, "", 0);
    return 0;
}
