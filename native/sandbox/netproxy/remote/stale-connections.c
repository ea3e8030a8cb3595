/* Aborts the connections that a killed proxy has left in a sandbox. See stale-connections.h. */
#include "sandbox/netproxy/remote/stale-connections.h"

#include "base/io/sock-diag.h"

#include <linux/inet_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <unistd.h>

static void abort_connection(void *context, const struct nlmsghdr *response) {
    const int diag_fd = *(const int *)context;
    const struct inet_diag_msg *socket = NLMSG_DATA(response);
    const struct inet_diag_req_v2 request = {
        .sdiag_family = socket->idiag_family, .sdiag_protocol = IPPROTO_TCP, .id = socket->id};
    destroy_socket(diag_fd, &request, sizeof request);
}

void abort_stale_connections(void) {
    static const uint8_t FAMILIES[] = {AF_INET, AF_INET6};
    /* In the other states, the socket has received its last data, or retransmits to the new proxy. */
    static const uint32_t RECEIVING_STATES = 1 << TCP_ESTABLISHED | 1 << TCP_FIN_WAIT1 | 1 << TCP_FIN_WAIT2;
    int listing_fd = open_sock_diag(), request_fd = open_sock_diag();
    for (size_t i = 0; i < sizeof FAMILIES; i++) {
        const struct inet_diag_req_v2 request = {
            .sdiag_family = FAMILIES[i], .sdiag_protocol = IPPROTO_TCP, .idiag_states = RECEIVING_STATES};
        dump_sockets(listing_fd, &request, sizeof request, abort_connection, &request_fd);
    }
    close(listing_fd);
    close(request_fd);
}
