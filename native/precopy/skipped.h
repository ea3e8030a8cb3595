/* What CRIU is spared while a process stands still: the file of krg-skip.so, and the copy of its smaps. */
#pragma once
#include "precopy/rounds.h"

#include <stdio.h>

/* Shortly before the freeze: the kernel looks at every page to write smaps, which CRIU wants for the flags of
 * mappings alone. krg-skip.so gives it this copy, FILE.PID. */
bool skipped_snapshot_smaps(struct tracked_process *process, const char *file);

/* Of a frozen process: takes the copy away if it has other mappings now, and writes down what CRIU shall not
 * see. `wipes`: also what only one copy of a process may have (MADV_WIPEONFORK), which will be empty. */
bool skipped_write(struct tracked_process *process, const char *file, FILE *to, bool wipe_on_fork);
