/* Waits until the threads of a restored guest have resumed. Runs in the shim's monitor (monitor.h). */
#pragma once
#include "guests/shim/plan.h"

/*
 * Returns when each of the guest's threads is blocked in a system call, is stopped, or has been computing, or
 * after one second. Call before the first signal after a restore.
 *
 * A restored thread repeats its system call. A handler that ran before the thread has entered the call would
 * not interrupt the call. The kernel also passes over a main thread that has not run yet, and gives the
 * signal to another thread.
 */
void await_resumed_threads(const struct plan *plan);
