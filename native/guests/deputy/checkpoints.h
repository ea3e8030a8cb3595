/*
 * The deputy's handling of checkpoints. The deputy relays the streams of a migrated process (the guest) at
 * the home node. For a fault-tolerant job, the deputy also records the streams, so that the guest can be
 * restarted from a checkpoint.
 */
#pragma once
#include "guests/deputy/main.h"

/*
 * Handles a CHECKPOINT frame from the home agent. The frame reports that the guest is about to be
 * checkpointed, has been checkpointed, or has been restarted from a checkpoint, or that recording should
 * stop.
 */
void handle_checkpoint(struct deputy *deputy, const struct frame *frame);

/*
 * Sets whether output is withheld until a later checkpoint covers the output. The deputy stops withholding
 * output when the guest exits, because a guest that has exited is never restarted.
 */
void set_output_hold(struct streams *streams, bool hold);

/*
 * Sends REPLAY_FULL to request a checkpoint when the recorded input or the withheld output of any channel has
 * reached its limit.
 */
void request_checkpoint_if_full(struct deputy *deputy);
