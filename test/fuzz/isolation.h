/*
 * Runs each input of a fuzz target as if in a new, confined process, without the cost of fork(2). For code
 * that touches files, exits, or keeps state that only the end of the process releases.
 */
#pragma once
#include "support.h"

/* The working directory of an input: empty at first, and the only directory that the input can write to. */
#define INPUT_DIRECTORY "/fuzz-files"

/*
 * Calls `play` as an unprivileged user, in a root directory that has only INPUT_DIRECTORY and /dev/pts. A
 * call of exit(3) or _exit(2) ends the input. Afterwards, removes the input's files, closes its descriptors,
 * frees its memory, and resets the global variables of the target and of krg's code. Returns 0.
 */
int run_isolated(void (*play)(struct reader input), const uint8_t *data, size_t size);

/* Returns zeroed memory that lasts until the end of the input, followed by an inaccessible page. */
void *map_for_input(size_t size);

/* Returns a descriptor of /proc, which is outside the input's root directory. */
int proc_directory(void);

/* Aborts if a step of the target's own setup has failed. */
#define REQUIRE(condition) ((condition) ? (void)0 : abort_setup(#condition))
_Noreturn void abort_setup(const char *step);
