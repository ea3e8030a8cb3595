/* Locks on files that belong to the process that the deputy was. */
#pragma once
#include <stdint.h>

/* Leaves those on the files of KRG_LOCKED to a process of their own, which tells the krg-homefs at KRG_LOCKS;
 * without that there are none. `arguments`: the deputy's. */
void start_lock_holder(char **arguments, uint32_t pid);
