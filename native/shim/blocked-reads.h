/* Whether a thread that waits for many descriptors at once waits for a certain object to read from. */
#pragma once
#include "shim/guest-proc.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* A pipe, socket or terminal as the body holds it. */
struct input_object {
    dev_t device;
    ino_t inode;
    bool terminal; /* the body's controlling terminal: /dev/tty is the same */
};

/* Copies from the memory of the thread's process; false if it cannot be read. */
bool read_memory(const struct thread *thread, uint64_t address, void *to, size_t size);

/* Whether the thread's descriptor `fd` is the object. */
bool fd_refers_to(const struct thread *thread, int fd, const struct input_object *object);

/* By the arguments of poll, select and epoll_wait. */
bool poll_set_has(const struct thread *thread, uint64_t entries, uint64_t count,
                  const struct input_object *object);
bool select_set_has(const struct thread *thread, uint64_t count, uint64_t bits,
                    const struct input_object *object);
bool epoll_has(const struct thread *thread, int epoll, const struct input_object *object);

/* What a thread of the body that sleeps in a system call wants to read. */

enum { MAX_DEMAND_BYTES = 65536 };

struct read_demand {
    size_t bytes; /* 0: nothing */
    bool polled;  /* it only waits for there being something; `bytes` is 1 */
};

/* What the thread waits to read from the object. A thread that runs, is stopped or waits for something
 * else wants nothing. */
struct read_demand thread_read_demand(const struct thread *thread, const struct input_object *object);
