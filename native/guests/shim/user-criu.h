/*
 * Support for restoring a migrated process tree (the guest) with a CRIU that runs as the guest's user. The
 * shim runs as root, performs the privileged steps in advance, and passes the resulting descriptors to CRIU.
 */
#pragma once
#include "guests/shim/restore.h"

/*
 * Detaches the relayed terminal from the shim's session if necessary, and makes the guest's own ptys
 * accessible to CRIU. Call in the shim before starting CRIU. Returns false after calling fail().
 */
bool prepare_user_criu(const struct plan *plan, const struct ends *ends, struct internal_ptys *ptys);

/*
 * Makes the user the owner of the guest's pipes and terminal, and opens /dev/userfaultfd for post-copy. Call
 * in the child that will execute CRIU, before the child drops root.
 */
void grant_to_user_criu(const struct plan *plan, const struct ends *ends);
