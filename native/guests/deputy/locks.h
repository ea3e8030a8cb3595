/*
 * Preserves the POSIX file locks of a migrated process after the process has executed krg-deputy on its home
 * node.
 */
#pragma once
#include "base/agent/control.h"

/*
 * Starts krg-locks, which takes over the locks on the plan's `locked_fds` and registers them with the
 * krg-homefs file server at the address KRG_LOCKS. Does nothing if KRG_LOCKS is not set. `arguments` is the
 * deputy's argv.
 */
void start_lock_holder(char **arguments, const DeputyPlan *plan);
