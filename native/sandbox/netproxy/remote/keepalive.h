/*
 * Passes a guest's SO_KEEPALIVE on to the real socket on the home node. The guest's own probes reach only a
 * peer socket on this node, so they would neither detect a dead peer nor keep a firewall's state alive.
 */
#pragma once
#include <stdbool.h>

/* Call in the guests' network namespace. Returns false with errno. */
bool init_keepalive(void);

/* Sends MESSAGE_KEEPALIVE for each flow whose guest has started to use keepalive. Call periodically. */
void poll_keepalive(void);

/* Repeats the messages, which a broken link may have lost. */
void resend_keepalive(void);
