/*
 * Answers the FUSE requests of krg-replayer (replayer.h), in `krg-homefs remote`. No request of the replayer
 * that would change a file reaches the home node. A replayed call also needs the state from before the
 * change, such as the name that is to be removed, so the replayer's lookups get pretended answers. The kernel
 * may cache no such answer, and other processes thus never see one.
 */
#pragma once
#include "sandbox/homefs/remote/replayer.h"

#include <stdbool.h>

/* What the replayer finds under a name. Any other value is the node ID of a real file. */
enum { PRETEND_NOTHING = 0, PRETEND_ABSENT = MAX_NODES, PRETEND_FILE, PRETEND_DIRECTORY };

/*
 * Call before supervise_worker(). `socket` leads to the replayer. Returns the shared memory for
 * start_replayer().
 */
_Atomic uint32_t *init_dry_runs(int socket);

int replayer_descriptor(void);

/*
 * Has the replayer perform a step, and waits. `at_place` and `at_other` are the pretended states of the
 * step's two names. Returns 0 or an errno value. For a single thread.
 */
int dry_run(struct replay_step *step, uint32_t at_place, uint32_t at_other);

/*
 * Returns true after answering a request of a dry run. Otherwise the request proceeds, and may have been
 * rewritten into a harmless one, for which the buffer must have 16 spare bytes.
 */
bool answer_dry_run(struct fuse_in_header *in);
