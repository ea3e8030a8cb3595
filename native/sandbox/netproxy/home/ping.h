/*
 * ICMP echo (ping) that krg-netproxy's home endpoint performs for guests (processes that run on a remote
 * node).
 */
#pragma once
#include "sandbox/netproxy/common/flows.h"

/*
 * Handles MESSAGE_ECHO: sends the echo request with the user's credentials, if the home node's
 * net.ipv4.ping_group_range allows it, and later forwards the reply or the error.
 */
void send_echo(struct reader *reader, int epoll_fd);
