/* Finds out from a thread's cgroup whether the thread belongs to a guest, and whether that guest is frozen.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/*
 * Every process that a migrated tree starts is in the tree's cgroup, guests/PID.GENERATION (see
 * agent/platform/linux/cgroups.ts).
 */
#define GUEST_CGROUP_PREFIX "/krg/guests/"

/* Whether the thread belongs to a guest or to an orphaned descendant, and not to one of krg's helpers. */
bool is_guest_thread(uint32_t thread);

/* Whether the cgroup of a guest's thread is frozen, or is waiting for its threads to freeze. */
bool is_being_frozen(uint32_t thread);
