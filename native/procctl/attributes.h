/* Part of krg-procctl: gives a guest the attributes that someone has set on the guest's deputy. */
#pragma once

#include "lib/process-handle.h"

/*
 * Applies each of the null-terminated `changes` to the process, and prints one line with the errno, or 0. A
 * change is "nice:VALUE", "policy:POLICY:PRIORITY", "oom:VALUE" or "limit:RESOURCE:SOFT:HARD", where a limit
 * is a number, -1 for unlimited, or "keep". Returns this program's exit status.
 */
int set_attributes(struct process_ref ref, gid_t gid, char **changes);
