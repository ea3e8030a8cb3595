/*
 * Error reporting for krg's C programs: one-line messages on standard error, and a recorded failure reason
 * for functions that return false.
 */
#pragma once
#include <stdbool.h>

#if !defined(__x86_64__) || !defined(__linux__)
#error "the native programs are written for x86-64 Linux only"
#endif

enum exit_code { EXIT_REFUSED = 1, EXIT_USAGE = 2 };

/* The prefix of every message. Set by main(); the default is "krg". */
extern const char *program_name;

/* Writes "program_name: message" to standard error. */
void write_error_line(const char *message);

/* If set, die() and warn() call this function instead of write_error_line(). `is_fatal` is true for die(). */
extern void (*error_writer)(const char *message, bool is_fatal);

/* Prints "program_name: message" and exits with `code`. `%m` expands to the description of errno. */
_Noreturn void die(int code, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Prints "program_name: message" and returns with errno unchanged. */
void warn(const char *format, ...) __attribute__((format(printf, 1, 2)));

/*
 * The recorded failure reason. A function documented to return false "after fail()" or "after calling fail()"
 * has recorded a reason, which the caller can read with failure() after cleaning up.
 */

/*
 * Records the message, unless a reason is already recorded. Always returns false, so that callers can write
 * `return fail(...)`.
 */
bool fail(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Returns the recorded reason, or "". */
const char *failure(void);

/* Clears the recorded reason, before starting unrelated work. */
void clear_failure(void);
