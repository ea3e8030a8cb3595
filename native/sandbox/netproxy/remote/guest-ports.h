/*
 * Reports the ports of the guests (migrated processes) to the home endpoint of krg-netproxy, which binds the
 * same ports on the home node.
 *
 * The kernel does not announce listen(2), bind(2) or close(2). The remote endpoint therefore checks the ports
 * before it forwards anything that a guest has sent. The link keeps messages in order, so the home node's
 * ports have changed before any program can learn of the change.
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

/* Sends MESSAGE_PORTS if the guests' ports differ from the last report. */
void report_ports(void);

/* Sends MESSAGE_PORTS even if no port has changed. */
void force_port_report(void);

/* Reports the ports of guests that send nothing, and retries ports that were taken. Call periodically. */
void poll_guest_ports(void);

/* Handles the home endpoint's reply to the report with the sequence number `id`. */
void handle_bound_ports(uint32_t id, const struct reader *reader);

/* Handles MESSAGE_UNBOUND_PORTS: aborts the sockets of the lost ports, and schedules a retry. */
void handle_unbound_ports(uint32_t id, struct reader *reader);

/* Returns the sequence number of the last report. */
uint32_t latest_report(void);

/* Returns true if the home endpoint has applied this report or a later report. */
bool is_report_confirmed(uint32_t report);

/* Returns true if the last report is empty and confirmed. */
bool has_no_ports(void);

/* Returns true if the last report contains a TCP listener or a UDP socket for `address`. */
bool has_port(uint8_t protocol, const struct address *address);
