/* Reports the guests' ports to the home endpoint of krg-netproxy. See guest-ports.h. */
#include "sandbox/netproxy/remote/guest-ports.h"

#include "base/system/clock.h"
#include "sandbox/netproxy/common/listening-ports.h"
#include "sandbox/netproxy/common/sockets.h"
#include "sandbox/netproxy/remote/direct-connections.h"
#include "sandbox/netproxy/remote/port-barrier.h"

enum { MAX_PORTS = 4096 };
/*
 * BIND_RETRY_MS: delay before requesting again the ports that the home endpoint could not bind.
 * SCAN_INTERVAL_MS: interval between polls while the socket counts do not change.
 * MIN_SCAN_INTERVAL_MS: limits the rate of polls, because the tick runs every millisecond in a migration.
 */
static const int BIND_RETRY_MS = 1000, SCAN_INTERVAL_MS = 200, MIN_SCAN_INTERVAL_MS = 10;

static struct port ports[MAX_PORTS];
static size_t port_count, bound_count;
static uint32_t last_report, confirmed_report; /* sequence numbers */
static uint32_t failed_report; /* the last report with a port that the home endpoint could not bind */
static long long scanned_ms, reported_ms;

/* Returns true if the list has changed. */
static bool scan_ports(void) {
    static struct port found[MAX_PORTS];
    size_t count = list_listening_ports(found, MAX_PORTS);
    scanned_ms = now_ms();
    if (count == port_count && memcmp(found, ports, count * sizeof *found) == 0) return false;
    memcpy(ports, found, count * sizeof *found);
    port_count = count;
    return true;
}

static void send_report(void) {
    end_closed_connections(); /* their real sockets would keep a closed port in use on the home node */
    if (port_count > 0) revoke_idle_leases();
    reported_ms = now_ms();
    link_send(&peer, MESSAGE_PORTS, ++last_report, ports, port_count * sizeof *ports, NULL, 0);
}

/* Collects the endpoints of the TCP flows, and returns false if more than MAX_LOOKUPS exist. */
static bool list_connections(struct endpoints *connections, size_t *count) {
    for (const struct flow *flow = newest_flow(); flow != NULL; flow = flow->older) {
        if (flow->endpoints.local.family == FAMILY_UNIX) continue;
        if (*count == MAX_LOOKUPS) return false;
        /* An ended flow can have the addresses of its successor, and no socket may be counted twice. */
        if (find_flow_by_endpoints(&flow->endpoints) == flow) connections[(*count)++] = flow->endpoints;
    }
    return true;
}

void report_ports(void) {
    struct endpoints connections[MAX_LOOKUPS];
    size_t count = 0;
    if (list_connections(connections, &count) && is_listing_current(connections, count)) return;
    if (scan_ports()) send_report();
}

void force_port_report(void) {
    scan_ports();
    send_report();
}

void poll_guest_ports(void) {
    long long age_ms = now_ms() - scanned_ms;
    bool is_incomplete = bound_count != port_count || failed_report == last_report;
    if (is_incomplete && now_ms() - reported_ms >= BIND_RETRY_MS) return force_port_report();
    if (age_ms < MIN_SCAN_INTERVAL_MS || (!have_ports_changed() && age_ms < SCAN_INTERVAL_MS)) return;
    if (scan_ports()) send_report();
}

void handle_bound_ports(uint32_t id, const struct reader *reader) {
    if (id == last_report) bound_count = bytes_left(reader) / sizeof(struct port);
    confirmed_report = id;
    answer_barrier_requests();
}

void handle_unbound_ports(uint32_t id, struct reader *reader) {
    struct unbound_port unbound;
    failed_report = id;
    while (bytes_left(reader) >= sizeof unbound) {
        read_field(reader, &unbound, sizeof unbound);
        if (unbound.is_lost != 0 && has_port(unbound.port.protocol, &unbound.port.address))
            abort_port(&unbound.port);
    }
}

uint32_t latest_report(void) {
    return last_report;
}

bool is_report_confirmed(uint32_t report) {
    return (int32_t)(confirmed_report - report) >= 0;
}

bool has_no_ports(void) {
    return port_count == 0 && confirmed_report == last_report;
}

bool has_port(uint8_t protocol, const struct address *address) {
    size_t at = 0;
    while (at < port_count && !receives_for(&ports[at], protocol, address)) at++;
    return at < port_count;
}
