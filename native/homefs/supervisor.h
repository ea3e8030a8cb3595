/* A worker that may be killed, and the process that then starts the next. Both have one table of descriptors,
 * and shared memory for what must not be forgotten. */
#pragma once
#include <stdbool.h>
#include <stddef.h>

/* Returns in each worker; true when it follows a killed one. The keeper ends when a worker exits. */
bool supervise_worker(void);

/* Ends the worker; the next one begins with nothing. */
_Noreturn void reset_worker(void);

/* Zeroed memory that all workers have; `lasting`: also one that begins afresh. */
void *allocate_shared(size_t size, bool survives_reset);

/* Closes every descriptor above 2 but these, which are sorted by it: what a killed worker has left. */
void close_all_but(int *kept, size_t count);
