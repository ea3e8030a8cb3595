/* Part of krg-skip.so: reads the state that the kernel reports only to the process itself. */
#pragma once
#include <stdbool.h>

/* Call before each PTRACE_CONT. Returns false if the dump must fail. */
bool query_hidden_state(long tid);
