/* Passes a guest's SO_KEEPALIVE on to the home endpoint of krg-netproxy. See keepalive.h. */
#include "sandbox/netproxy/remote/keepalive.h"

#include "base/io/sock-diag.h"
#include "base/system/clock.h"
#include "sandbox/netproxy/common/flows.h"
#include "sandbox/netproxy/common/sockets.h"

#include <netinet/tcp.h>

enum { KEEPALIVE_TIMER = 2 /* idiag_timer; see sock_diag(7) */, POLL_INTERVAL_MS = 2000 };

static int diag_fd;

bool init_keepalive(void) {
    diag_fd = open_sock_diag();
    return diag_fd >= 0;
}

static void report_keepalive(struct flow *flow) {
    struct inet_diag_msg socket;
    unsigned char idle_s[8];
    const struct inet_diag_req_v2 request = connection_request(&flow->endpoints);
    if (!look_up_socket(diag_fd, &request, sizeof request, &socket, sizeof socket) ||
        socket.idiag_state != TCP_ESTABLISHED || socket.idiag_timer != KEEPALIVE_TIMER)
        return;
    /* The kernel shows only the remaining time of the timer, which started after the last poll. */
    write_u64(idle_s, (socket.idiag_expires + POLL_INTERVAL_MS) / 1000);
    link_send(&peer, MESSAGE_KEEPALIVE, flow->id, idle_s, sizeof idle_s, NULL, 0);
    flow->has_keepalive = true;
}

void poll_keepalive(void) {
    static long long polled_ms;
    if (!peer.is_established || now_ms() - polled_ms < POLL_INTERVAL_MS) return;
    polled_ms = now_ms();
    for (struct flow *flow = newest_flow(); flow != NULL; flow = flow->older)
        if (!flow->has_keepalive && flow->direct_flow == 0 && flow->endpoints.local.family != FAMILY_UNIX)
            report_keepalive(flow);
}

void resend_keepalive(void) {
    for (struct flow *flow = newest_flow(); flow != NULL; flow = flow->older) flow->has_keepalive = false;
}
