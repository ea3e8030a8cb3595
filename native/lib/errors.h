/* One clear sentence on standard error, then out. */
#pragma once
#include <stdbool.h>

#if !defined(__x86_64__) || !defined(__linux__)
#error "the native programs are written for x86-64 Linux only"
#endif

enum exit_code { EXIT_REFUSED = 1, EXIT_USAGE = 2 };

/* The name that begins every sentence; each main() sets it. */
extern const char *program_name;

/* Where sentences go: standard error, unless that is somebody else's. */
extern int error_fd;

/* Prints "name: sentence" and exits with `code`. `%m` is the text of errno. */
_Noreturn void die(int code, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Prints "name: sentence" and goes on. */
void warn(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* The first reason why a piece of work failed, kept while everything is put back. */

/* Keeps the sentence unless there is one already; always returns false, so that `return fail(...)` reads
 * well. */
bool fail(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* The sentence, or "". */
const char *failure(void);

/* For who goes on with other work. */
void clear_failure(void);
