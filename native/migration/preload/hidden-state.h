/* Part of krg-skip.so: reads the state that the kernel reports only to the process itself. */
#pragma once
#include <stdbool.h>

/* Call before each PTRACE_CONT. Returns false if the dump must fail. */
bool query_hidden_state(long tid);

/*
 * Whether CRIU may map its parasite code into the current process. Through that code, a process in a Landlock
 * domain could take over CRIU, and so leave the domain. A user's process must therefore have passed the
 * check.
 */
bool may_map_parasite(void);
