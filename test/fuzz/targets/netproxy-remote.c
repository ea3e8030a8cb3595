/*
 * Fuzzes the remote endpoint of the network proxy, with real TUN devices in private network namespaces. The
 * first message of the input is a packet from a guest, and the other messages come from the home node.
 *
 * Links: netproxy
 * Replaces: tls_read tls_write tls_flush tls_has_input drain_agent_frames report_status
 * Covers: sandbox/netproxy/common/link.c sandbox/netproxy/common/flows.c sandbox/netproxy/remote/packets.c
 * sandbox/netproxy/remote/peer-socket.c Covers: sandbox/netproxy/remote/remote.c
 * sandbox/netproxy/remote/services.c sandbox/netproxy/remote/port-reservations.c Covers:
 * sandbox/netproxy/remote/guest-ports.c sandbox/netproxy/remote/addresses.c
 * sandbox/netproxy/common/tcp-relay.c
 */
#include "sandbox/netproxy/remote/remote.c"

#include "netproxy-link.h"

static void start_endpoint(void) {
    static const NetproxyConnect NO_SETTINGS;
    config = &NO_SETTINGS;
    enter_private_network();
    if (!init_listening_ports() || !open_guest_network(&guest_network, NULL, 0)) die(1, "%s", failure());
    if (!open_peers()) die(1, "%s", failure());
    epoll_fd = epoll_create1(0);
    init_flows(epoll_fd, 2);
    watch_network(&guest_network);
    watch_network(&peer_network);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct reader input = make_reader(data, size), packet;
    if (config == NULL) start_endpoint();
    init_flows(epoll_fd, 2); /* the guest's flow gets the same ID for every input */
    if (next_message(&input, &packet) && bytes_left(&packet) > TUN_HEADER_BYTES)
        handle_guest_packet((unsigned char *)packet.pos, bytes_left(&packet));
    play_messages(input, epoll_fd, handle_message);
    return 0;
}
