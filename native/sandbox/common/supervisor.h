/*
 * Crash recovery for both ends of krg-homefs. The process splits into a supervisor and a worker, and the
 * supervisor starts a new worker whenever the worker is killed. All of these processes share one descriptor
 * table and the memory from allocate_shared(), so a new worker inherits open files and state.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>

/*
 * Turns the caller into the supervisor, and returns only in the workers. Returns true in a worker that
 * replaces an earlier worker. The supervisor exits when a worker exits, unless the worker called
 * reset_worker().
 */
bool supervise_worker(void);

/* Ends the worker. The next worker starts with zeroed shared memory, except for `survives_reset` regions. */
_Noreturn void reset_worker(void);

/*
 * Allocates zeroed memory that all workers share. Call before supervise_worker(). If `survives_reset` is set,
 * reset_worker() does not clear the memory.
 */
void *allocate_shared(size_t size, bool survives_reset);
