/*
 * Unix socket services in krg-netproxy's remote endpoint: sockets in the sandbox's /run that forward to the
 * services of the home node. A sandbox is the set of namespaces in which guests (migrated processes) run.
 */
#pragma once
#include "sandbox/common/service-names.h"
#include "sandbox/netproxy/common/flows.h"

/*
 * Changes this process's working directory to the sandbox's /run. Call as root. `sandbox_holder` is as in
 * sandbox/common/sandbox.h.
 *
 * The services see the home endpoint's user as their peer. If that user is root (`serves_root`), a guest that
 * has dropped its privileges cannot connect.
 */
void init_services(const char *sandbox_holder, bool serves_root);

/*
 * Requests the list of services from the home endpoint, at most every 2 s. Returns true once a list has
 * arrived and the connection to the home endpoint is up, or if the sandbox has no /run.
 */
bool poll_services(int epoll_fd);

/* Handles MESSAGE_SERVICES: creates and removes sockets to match the home endpoint's list. */
void handle_service_list(struct reader *reader);

/*
 * Binds the abstract socket through which a restored guest's service connections are reconnected. Call as
 * root, in the sandbox's network namespace. Returns false on failure.
 */
bool open_reconnect_listener(void);

/*
 * Restores a service connection of the arriving process tree `tree_pid`. `number` is the inode that
 * identified the connection on the previous node. `fd` is the guest's restored, unconnected socket; this
 * function closes it. Returns 0 or an errno.
 */
int reconnect_service(uint32_t tree_pid, uint32_t number, int fd);

/* Handles the result of the home endpoint's attempt to connect to the service. `error` is 0 or an errno. */
void handle_service_opened(struct flow *flow, int error);

/*
 * Records that the home node's log has accepted one message. With `all`, treats every outstanding message as
 * acknowledged, because no more acknowledgments will arrive.
 */
void acknowledge_log_messages(bool all);
