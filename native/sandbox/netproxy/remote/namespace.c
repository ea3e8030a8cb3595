/*
 * Sets up the two network namespaces of krg-netproxy's remote endpoint: one for the guests (migrated
 * processes), and one for the sockets that impersonate their peers. In each namespace, every outgoing packet
 * without LOCAL_FWMARK is routed into a TUN device, even a packet for 127.0.0.1 or the home node's own
 * addresses. Every packet that arrives from the TUN device is delivered locally, regardless of its
 * destination.
 */
#include "sandbox/netproxy/remote/namespace.h"

#include "base/files/text-files.h"
#include "base/privileges/privileges.h"
#include "base/privileges/syscall-filter.h"
#include "base/system/errors.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/remote/addresses.h"
#include "sandbox/netproxy/remote/local-delivery.h"
#include "sandbox/netproxy/remote/packets.h"
#include "sandbox/netproxy/remote/routing.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <netinet/in.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* Packets with this firewall mark are delivered locally, regardless of their destination. */
enum { LOCAL_FWMARK = 0x6b7267 };
/*
 * The ephemeral ports of the guests. The range lies above Linux's default range, so a guest's source port is
 * usually free at home too.
 */
static const char EPHEMERAL_PORT_RANGE[] = "61000 65535";

#define TUN_DEVICE "krg0"
/* The largest MTU of a TUN device, and the size of the largest IPv6 packet. */
enum { TUN_MTU = 65535, LOOPBACK_MTU = 65575 };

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

/*
 * Installs the routing rules. Outgoing packets bypass the local table, so they leave through the TUN device
 * regardless of their destination. Only packets from the TUN device or with LOCAL_FWMARK use `table`, where
 * every address is local. An earlier endpoint of the sandbox may have installed the rules already.
 */
static bool set_routes(uint8_t family, uint8_t table) {
    const struct address localhost = {.family = 4, .bytes = {127, 0, 0, 1}};
    const struct address loopback_net = {.family = 4, .bytes = {127}};
    int device = (int)if_nametoindex(TUN_DEVICE), loopback = (int)if_nametoindex("lo");
    bool ok = family == 6 ||
              add_route(&(struct route){
                  .family = 4, .prefix = 8, .to = loopback_net, .from = localhost, .device = device});
    return ok && change_rule(family, true, 1, table, TUN_DEVICE, 0) &&
           change_rule(family, true, 2, table, NULL, LOCAL_FWMARK) &&
           (change_rule(family, false, 0, LOCAL_TABLE, NULL, 0) || errno == ENOENT) &&
           add_route(&(struct route){.family = family, .device = device}) &&
           add_route(&(struct route){.family = family, .device = loopback, .local_table = table});
}

/*
 * Makes ::1 the default source address for the destination ::1. Linux takes the source from the route's
 * device, but the TUN device cannot have ::1, and may have no IPv6 address at all. If the lookup without a
 * source fails, however, Linux chooses among the addresses of all devices and repeats the lookup. These rules
 * therefore route ::1 only for a known source, in either half of the address space.
 */
static bool set_ipv6_loopback_source(void) {
    const struct address localhost = {.family = 6, .bytes = {[15] = 1}};
    return add_destination_rule(3, &localhost, &(struct address){.family = 6}, 1) &&
           add_destination_rule(4, &localhost, &(struct address){.family = 6, .bytes = {0x80}}, 1) &&
           add_destination_rule(5, &localhost, NULL, 0);
}

/* Assigns the home node's addresses to the TUN device. Invalid addresses are skipped. */
static void add_addresses(char *const *texts, size_t count) {
    for (size_t i = 0; i < count; i++) {
        struct address address = {.family = strchr(texts[i], ':') == NULL ? 4 : 6};
        if (inet_pton(family_of(&address), texts[i], address.bytes) == 1)
            add_address((int)if_nametoindex(TUN_DEVICE), &address);
    }
}

/* /proc/sys/net refers to the network namespace of the calling process. */
static void apply_sysctls(void) {
    static const char *const SYSCTLS[][2] = {
        {"ipv4/conf/all/rp_filter", "0"},
        {"ipv4/conf/krg0/rp_filter", "0"},
        {"ipv4/conf/all/route_localnet", "1"},
        {"ipv4/conf/krg0/route_localnet", "1"},
        {"ipv4/conf/krg0/accept_local", "1"},
        {"ipv6/conf/krg0/disable_ipv6", "0"},
        {"ipv6/conf/krg0/addr_gen_mode", "1"}, /* no automatic addresses */
        {"ipv4/ip_local_port_range", EPHEMERAL_PORT_RANGE},
        /*
         * Most connections have no timestamps, so their TIME_WAIT state would block the next connection with
         * the same addresses for a minute, and a guest would run out of ephemeral ports. The real socket on
         * the home node keeps that state where it matters. A closed socket must still wait for its peer's
         * EOF, and without TIME_WAIT buckets does so only for the part of tcp_fin_timeout above 60 s.
         */
        {"ipv4/tcp_max_tw_buckets", "0"},
        {"ipv4/tcp_fin_timeout", "120"},
        {"ipv4/ping_group_range", "0 2147483647"}, /* the home node enforces its own range */
        /*
         * Keep socket buffers small, because unread data must be transferred in a migration. The other end of
         * each connection is on this node, so large buffers are not needed. See also
         * deliver_direct_segments().
         */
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

/* With LOCAL_TABLE as `ipv4_table`, sockets can bind any IPv4 address. */
static bool open_network(struct network *network, uint8_t ipv4_table, char *const *addresses, size_t count) {
    network->loopback = open_loopback();
    network->tun = network->loopback < 0 ? -1 : open_tun();
    if (network->tun < 0) return false;
    apply_sysctls();
    if (!bring_up_device("lo", LOOPBACK_MTU) || !bring_up_device(TUN_DEVICE, TUN_MTU))
        return fail("cannot set up the sandbox's TUN device: %m");
    add_addresses(addresses, count);
    return (set_routes(4, ipv4_table) && set_routes(6, LOCAL_TABLE)) ||
           fail("cannot set up the sandbox's routes: %m");
}

/*
 * The guests' TUN device is persistent, and so outlives an endpoint. To remove a device, the kernel waits for
 * the readers of the device's files in /proc, and meanwhile holds the machine-wide RTNL lock. A guest could
 * prolong that wait with a stalled page. A persistent device ends only with the namespace, when no guest is
 * left.
 */
bool open_guest_network(struct network *network, char *const *addresses, size_t count) {
    const int earlier_device = (int)if_nametoindex(TUN_DEVICE);
    if (earlier_device != 0 && !reset_device(earlier_device))
        return fail("cannot reset the sandbox's TUN device: %m");
    if (!open_network(network, DELIVERY_TABLE, addresses, count)) return false;
    if (ioctl(network->tun, TUNSETPERSIST, 1) != 0) return fail("cannot keep the sandbox's TUN device: %m");
    if (!set_ipv6_loopback_source()) return fail("cannot set up the sandbox's route to ::1: %m");
    /* In a kernel without BPF, the remote endpoint delivers such datagrams itself, a moment later. */
    attach_local_udp_filter((int)if_nametoindex(TUN_DEVICE), LOCAL_FWMARK);
    return true;
}

bool follow_home_addresses(void) {
    return start_address_helper((int)if_nametoindex(TUN_DEVICE)) || fail("cannot fork: %m");
}

static int open_own_namespace(void) {
    return open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);
}

/* Call in the guests' namespace. The peer namespace of an earlier endpoint may still have an ID there. */
static bool deliver_direct_segments(int peer_namespace) {
    enum { MAX_ID = 64 };
    int32_t id = 0;
    while (id < MAX_ID && !set_namespace_id(peer_namespace, id)) id++;
    if (id == MAX_ID || !attach_local_tcp_filter((int)if_nametoindex(TUN_DEVICE), id)) return false;
    /*
     * A program may write to its own connection before it reads. A direct connection has no peer sockets to
     * add to its buffers, and so needs Linux's default limit.
     */
    write_text("/proc/sys/net/ipv4/tcp_wmem", "4096 131072 4194304");
    return true;
}

bool open_peer_network(struct network *network, bool *has_direct_path) {
    int guests = open_own_namespace(), peers = unshare(CLONE_NEWNET) == 0 ? open_own_namespace() : -1;
    bool ok = guests >= 0 && peers >= 0 && setns(guests, CLONE_NEWNET) == 0;
    *has_direct_path = ok && deliver_direct_segments(peers);
    ok = (ok && setns(peers, CLONE_NEWNET) == 0) || fail("cannot create a network namespace: %m");
    if (guests >= 0) close(guests);
    if (peers >= 0) close(peers);
    if (!ok) return false;
    /* A peer socket binds the port of the real peer, such as 443, and this process lacks
     * CAP_NET_BIND_SERVICE. */
    write_text("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
    return open_network(network, LOCAL_TABLE, NULL, 0);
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
    (void)written; /* a failed write is ordinary packet loss */
}

int start_namespace_holder(void) {
    int pipe_fds[2];
    char byte;
    if (pipe2(pipe_fds, O_CLOEXEC) != 0) return -1;
    pid_t holder = fork();
    if (holder != 0) {
        close(pipe_fds[0]);
        return holder; /* the pipe's write end stays open until this process exits */
    }
    dup2(pipe_fds[0], 0);
    close_range(1, ~0U, 0);
    if (!keep_capabilities(0) || !allow_only_syscalls(NULL, 0)) _exit(1);
    while (read(0, &byte, 1) < 0 && errno == EINTR) continue;
    _exit(0);
}
