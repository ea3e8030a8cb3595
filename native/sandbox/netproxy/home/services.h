/*
 * Access for guests (processes that run on a remote node) to the services that listen on Unix sockets in the
 * home node's /run, such as databases, D-Bus and syslog. Part of krg-netproxy's home endpoint.
 */
#pragma once
#include "sandbox/common/service-names.h"
#include "sandbox/netproxy/common/flows.h"

/* Sends the names of the available services to the remote endpoint. */
void send_service_list(void);

/*
 * Connects a guest's flow (proxied connection) to the service `name`, a path relative to /run. The flow is
 * answered with ENOENT if no such service is offered.
 */
void connect_service(struct flow *flow, struct reader *name);

/*
 * Retries the connections to services whose backlog was full. Returns the milliseconds until the next retry,
 * for the event loop's tick.
 */
int retry_service_connections(void);

void init_log_forwarding(int epoll_fd);

/*
 * Writes a guest's syslog message to the home node's log and then acknowledges the message. The remote
 * endpoint limits the number of unacknowledged messages, which provides backpressure.
 */
void forward_log_message(const struct reader *text);
