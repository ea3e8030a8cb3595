/*
 * Probes that find deadlocks among several sandboxes, in the homefs file server on the home node. This is the
 * edge-chasing algorithm of Chandy, Misra and Haas (1983). When a chain of waiting processes leads to a lock
 * that no process of the sandbox holds, the server sends a probe, which the agent relays to the user's other
 * servers. The server with the lock's holder continues the chain. A probe that reaches the process at the
 * start of its chain proves a deadlock.
 */
#pragma once
#include "base/agent/frames.h"
#include "sandbox/homefs/home/lock-conflicts.h"

/* Whether the queue of probes is full. */
bool is_probe_queue_full(void);

/* Queues a probe for the chain's next step, unless the queue is full. */
void queue_probe(const struct lock_chain *chain);

/* Sends the queued probes. The caller must hold no lock that a handler of the agent's frames takes. */
void send_probes(void);

/* Decodes FRAME_DEADLOCK_PROBE. Returns false if the probe is invalid, or concerns an unknown file. */
bool read_probe(const struct frame *frame, struct lock_chain *chain);
