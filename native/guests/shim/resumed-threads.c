/* Waits until the threads of a restored guest have resumed; see resumed-threads.h. */
#include "guests/shim/resumed-threads.h"

#include "base/process/proc.h"
#include "base/system/clock.h"
#include "guests/shim/guest-proc.h"

#include <ctype.h>
#include <poll.h>
#include <stdlib.h>

static const long long TIMEOUT_MS = 1000;
/* Far more than a restored thread needs to reach its system call, even with some page faults. */
static const long long COMPUTING_NS = 500000;

/* Returns -1 if the thread has exited. */
static long long cpu_time_ns(pid_t thread) {
    char text[96];
    return read_proc(thread, "schedstat", text, sizeof text) > 0 ? atoll(text) : -1;
}

/* The file shows "running", -1 for a thread that waits outside any system call, or the number of the call. */
static bool is_in_system_call(pid_t thread) {
    char text[256];
    return read_proc(thread, "syscall", text, sizeof text) <= 0 || isdigit((unsigned char)text[0]);
}

static bool await_thread(void *context, const struct thread *thread) {
    const long long deadline_ms = *(const long long *)context, start_ns = cpu_time_ns(thread->id);
    while (!is_in_system_call(thread->id) && !is_stopped(thread->id) && !is_zombie(thread->id) &&
           start_ns >= 0 && cpu_time_ns(thread->id) - start_ns < COMPUTING_NS) {
        if (now_ms() >= deadline_ms) return true;
        poll(NULL, 0, 1);
    }
    return false;
}

void await_resumed_threads(const struct plan *plan) {
    long long deadline_ms = now_ms() + TIMEOUT_MS;
    visit_threads(plan, await_thread, &deadline_ms);
}
