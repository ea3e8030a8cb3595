/*
 * Determines whether a thread of the guest (a migrated process) is blocked reading a given input, and how
 * many bytes the thread wants. Used by the shim's demand-driven reads (demand.h).
 */
#pragma once
#include "guests/shim/guest-proc.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* Identifies the guest's end of a pipe, socket or terminal. */
struct input_object {
    dev_t device;
    ino_t inode;
    bool terminal; /* the guest's controlling terminal, so /dev/tty also matches */
};

/* Copies `size` bytes from the memory of the thread's process. Returns false if the memory cannot be read. */
bool read_memory(const struct thread *thread, uint64_t address, void *to, size_t size);

/* Returns whether the thread's descriptor `fd` refers to `object`. */
bool fd_refers_to(const struct thread *thread, int fd, const struct input_object *object);

/*
 * Returns whether a pollfd array waits for `object` to become readable. `entries` is the array's address in
 * the thread's process.
 */
bool poll_set_has(const struct thread *thread, uint64_t entries, uint64_t count,
                  const struct input_object *object);
/*
 * Returns whether the read set of a select(2) call contains `object`. `bits` is the set's address in the
 * thread's process, and `count` is nfds.
 */
bool select_set_has(const struct thread *thread, uint64_t count, uint64_t bits,
                    const struct input_object *object);
/* Returns whether the thread's epoll descriptor `epoll` waits for `object` to become readable. */
bool epoll_has(const struct thread *thread, int epoll, const struct input_object *object);

/* Upper bound on the size that thread_read_demand() reports. */

enum { MAX_DEMAND_BYTES = 65536 };

struct read_demand {
    size_t bytes; /* 0: the thread is not waiting for this input */
    bool polled;  /* the thread waits only for readiness; `bytes` is 1 */
};

/*
 * Returns how much the thread is waiting to read from `object`. The size is 0 if the thread is running, is
 * stopped or waits for something else.
 */
struct read_demand thread_read_demand(const struct thread *thread, const struct input_object *object);

/*
 * Searches all threads of the guest for one that waits to read from `object`, and stores that thread in
 * `reader`. The size is 0, and `reader` is unchanged, if no thread waits.
 */
struct read_demand find_blocked_reader(const struct plan *plan, const struct input_object *object,
                                       struct thread *reader);

/* Returns whether any process of the guest has `object` open with O_NONBLOCK or O_ASYNC. */
bool is_opened_nonblocking(const struct plan *plan, const struct input_object *object);

struct cpu_usage {
    uint64_t run_ns, time_slices;
};

/* Returns the sums of /proc/TID/schedstat over the guest's current threads. */
struct cpu_usage read_cpu_usage(const struct plan *plan);

struct io_counters {
    uint64_t read_calls, read_bytes;
};

/* Reads /proc/PID/io. Returns false if the process does not exist. */
bool read_io_counters(pid_t process, struct io_counters *counters);
