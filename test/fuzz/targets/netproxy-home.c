/*
 * Fuzzes the messages that a remote node sends to the home endpoint of the network proxy. The endpoint opens
 * real sockets in a private network namespace.
 *
 * Links: netproxy
 * Replaces: tls_read tls_write tls_flush tls_has_input drain_agent_frames report_status
 * Covers: sandbox/netproxy/common/link.c sandbox/netproxy/common/flows.c sandbox/netproxy/home/connect.c
 * sandbox/netproxy/home/ping.c Covers: sandbox/netproxy/home/ports.c sandbox/netproxy/home/services.c
 * sandbox/netproxy/home/socket-migration.c Covers: sandbox/netproxy/home/flow-pairs.c
 * sandbox/netproxy/home/port-conflicts.c sandbox/netproxy/common/tcp-relay.c
 */
#include "sandbox/netproxy/home/home.c"

#include "netproxy-link.h"

static void start_endpoint(void) {
    enter_private_network();
    enter_private_directory("/run"); /* the endpoint connects to the services and the syslog socket there */
    enter_private_directory("/dev");
    if (!init_listening_ports()) abort();
    if (!init_addresses() || !init_port_conflicts()) abort();
    epoll_fd = epoll_create1(0);
    init_flows(epoll_fd, 1);
    init_ports(epoll_fd);
    init_log_forwarding(epoll_fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (epoll_fd == 0) start_endpoint();
    play_messages(make_reader(data, size), epoll_fd, handle_message);
    handle_port_list(0, &(struct reader){.ok = true});
    return 0;
}
