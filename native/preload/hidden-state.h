/* Part of krg-skip.so: reads the state that the kernel reports only to the process itself. */
#pragma once
#include <stdbool.h>

/* Call before each PTRACE_CONT. Returns false if the dump must fail. */
bool query_hidden_state(long tid);

/*
 * Set once a user's process has been found in a Landlock domain. CRIU must then inject no parasite code,
 * through which the process could take over CRIU, and so leave the domain.
 */
extern bool has_found_landlock;
