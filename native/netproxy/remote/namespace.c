/* The two network namespaces of a host's end: everything goes through a TUN, even what programs send to the
 * home's own addresses and to 127.0.0.1; and whatever address comes in by it is taken for one of its own. */
#include "netproxy/remote/namespace.h"

#include "lib/errors.h"
#include "lib/text-files.h"
#include "netproxy/remote/packets.h"
#include "netproxy/remote/routing.h"
#include "netproxy/sockets.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* What comes in with it is this namespace's own, whoever it is for. */
enum { LOCAL_FWMARK = 0x6b7267 };
/* Ports above those that the home gives out itself, so that a program has the same there, most often. */
static const char EPHEMERAL_PORT_RANGE[] = "61000 65535";

#define TUN_DEVICE "krg0"
enum { TUN_MTU = 65000 };

static int open_tun(void) {
    struct ifreq request = {.ifr_name = TUN_DEVICE, .ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    int size = TUN_HEADER_BYTES, fd = open("/dev/net/tun", O_RDWR | O_CLOEXEC | O_NONBLOCK);
    if (fd >= 0 && ioctl(fd, TUNSETIFF, &request) == 0 && ioctl(fd, TUNSETVNETHDRSZ, &size) == 0 &&
        ioctl(fd, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4 | TUN_F_TSO6) == 0)
        return fd;
    fail("TUN devices are unavailable on this node: %m");
    if (fd >= 0) close(fd);
    return -1;
}

/* What programs send is looked up without the local table, so that it leaves whoever it is for. */
static bool set_routes(uint8_t family) {
    const struct address localhost = {.family = 4, .bytes = {127, 0, 0, 1}};
    const struct address loopback_net = {.family = 4, .bytes = {127}};
    int device = (int)if_nametoindex(TUN_DEVICE), loopback = (int)if_nametoindex("lo");
    bool ok = family == 6 ||
              add_route(&(struct route){
                  .family = 4, .prefix = 8, .to = loopback_net, .from = localhost, .device = device});
    return ok && change_rule(family, true, 1, TUN_DEVICE, 0) &&
           change_rule(family, true, 2, NULL, LOCAL_FWMARK) && change_rule(family, false, 0, NULL, 0) &&
           add_route(&(struct route){.family = family, .device = device}) &&
           add_route(&(struct route){.family = family, .device = loopback, .is_local = true});
}

/* The home's own; one that makes no sense here is left out. */
static void add_addresses(char *const *texts, size_t count) {
    for (size_t i = 0; i < count; i++) {
        struct address address = {.family = strchr(texts[i], ':') == NULL ? 4 : 6};
        if (inet_pton(family_of(&address), texts[i], address.bytes) == 1)
            add_address((int)if_nametoindex(TUN_DEVICE), &address);
    }
}

/* /proc shows the settings of the namespace of who reads it. */
static void apply_sysctls(void) {
    static const char *const SYSCTLS[][2] = {
        {"ipv4/conf/all/rp_filter", "0"},
        {"ipv4/conf/krg0/rp_filter", "0"},
        {"ipv4/conf/all/route_localnet", "1"},
        {"ipv4/conf/krg0/route_localnet", "1"},
        {"ipv4/conf/krg0/accept_local", "1"},
        {"ipv6/conf/krg0/disable_ipv6", "0"},
        {"ipv6/conf/krg0/addr_gen_mode", "1"}, /* no other addresses */
        {"ipv4/ip_local_port_range", EPHEMERAL_PORT_RANGE},
        {"ipv4/ping_group_range", "0 2147483647"}, /* the home says who may */
        /* What a program has not read is carried along when it moves; the other end is near. */
        {"ipv4/tcp_rmem", "4096 131072 524288"},
        {"ipv4/tcp_wmem", "4096 131072 524288"}};
    char path[128];
    for (size_t i = 0; i < sizeof SYSCTLS / sizeof *SYSCTLS; i++) {
        snprintf(path, sizeof path, "/proc/sys/net/%s", SYSCTLS[i][0]);
        write_text(path, SYSCTLS[i][1]);
    }
}

static int open_loopback(void) {
    static const int ENABLED = 1, MARK = LOCAL_FWMARK;
    int fd = socket(AF_INET6, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, IPPROTO_RAW);
    if (fd >= 0 && setsockopt(fd, IPPROTO_IPV6, IPV6_HDRINCL, &ENABLED, sizeof ENABLED) == 0 &&
        setsockopt(fd, SOL_SOCKET, SO_MARK, &MARK, sizeof MARK) == 0)
        return fd;
    fail("IPv6 is unavailable in this kernel: %m");
    return -1;
}

bool open_network(struct network *network, char *const *addresses, size_t count) {
    network->loopback = open_loopback();
    network->tun = network->loopback < 0 ? -1 : open_tun();
    if (network->tun < 0) return false;
    apply_sysctls();
    if (!bring_up_device("lo", 0) || !bring_up_device(TUN_DEVICE, TUN_MTU))
        return fail("cannot set up the sandbox's TUN device: %m");
    add_addresses(addresses, count);
    return (set_routes(4) && set_routes(6)) || fail("cannot set up the sandbox's routes: %m");
}

void inject_packet(const struct network *network, unsigned char *packet, size_t size) {
    ssize_t written;
    unsigned char *inner = packet + TUN_HEADER_BYTES;
    size_t inner_size = size - TUN_HEADER_BYTES;
    if (is_ipv6_loopback_packet(inner, inner_size)) {
        struct sockaddr_in6 to = {.sin6_family = AF_INET6};
        memcpy(&to.sin6_addr, inner + 24, sizeof to.sin6_addr);
        fill_checksum(inner, inner_size);
        written = sendto(network->loopback, inner, inner_size, 0, (void *)&to, sizeof to);
    } else {
        written = write(network->tun, packet, size);
    }
    (void)written; /* lost, as packets may be */
}

int start_namespace_holder(void) {
    int pipe_fds[2];
    char byte;
    if (pipe2(pipe_fds, O_CLOEXEC) != 0) return -1;
    pid_t holder = fork();
    if (holder != 0) {
        close(pipe_fds[0]);
        return holder; /* the other end stays open as long as this process */
    }
    dup2(pipe_fds[0], 0);
    close_range(1, ~0U, 0);
    while (read(0, &byte, 1) < 0 && errno == EINTR) continue;
    _exit(0);
}
