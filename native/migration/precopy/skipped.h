/*
 * The part of krg-precopy that writes the input files of krg-skip.so, a library that is preloaded into CRIU
 * to shorten the dump of a frozen process: the list of address ranges to hide from CRIU, and a copy of smaps.
 */
#pragma once
#include "migration/precopy/rounds.h"

#include <stdio.h>

/*
 * Copies the process's smaps to `file`.PID, which krg-skip.so gives to CRIU instead of the original. Call
 * shortly before the freeze. The kernel visits every page to generate smaps, although CRIU needs only the
 * flags of the mappings. Returns false on error, with the reason in failure().
 *
 * Subtracts the size from `*free_bytes`, and makes no copy if the size exceeds that value.
 */
bool skipped_snapshot_smaps(struct tracked_process *process, const char *file, size_t *free_bytes);

/*
 * Writes the ranges to hide from CRIU to `to`, and deletes the smaps copy if the mappings have changed since
 * the copy was made. The process must be frozen.
 *
 * With `wipe_on_fork`, also hides MADV_WIPEONFORK memory, so that this memory is empty after a restore, as
 * after a fork. Returns false on error, with the reason in failure().
 */
bool skipped_write(struct tracked_process *process, const char *file, FILE *to, bool wipe_on_fork);
