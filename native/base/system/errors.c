/*
 * Error reporting for krg's C programs: one-line messages on standard error, and a recorded failure reason
 * for functions that return false.
 */
#include "base/system/errors.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

const char *program_name = "krg";
void (*error_writer)(const char *message, bool is_fatal);

void write_error_line(const char *message) {
    /* Print the line with one call, to limit interleaving with the output of other processes. */
    dprintf(STDERR_FILENO, "%s: %s\n", program_name, message);
}

static void print_message(bool is_fatal, const char *format, va_list arguments) {
    char message[1024];
    vsnprintf(message, sizeof message, format, arguments);
    if (error_writer != NULL) error_writer(message, is_fatal);
    else write_error_line(message);
}

void die(int code, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    print_message(true, format, arguments);
    va_end(arguments);
    exit(code);
}

void warn(const char *format, ...) {
    int saved_errno = errno;
    va_list arguments;
    va_start(arguments, format);
    print_message(false, format, arguments);
    va_end(arguments);
    errno = saved_errno;
}

/* The first failure reason. Later errors, such as errors during cleanup, do not overwrite this reason. */

static char first_failure[1024];

bool fail(const char *format, ...) {
    va_list arguments;
    if (first_failure[0] != '\0') return false;
    va_start(arguments, format);
    vsnprintf(first_failure, sizeof first_failure, format, arguments);
    va_end(arguments);
    return false;
}

const char *failure(void) {
    return first_failure;
}

void clear_failure(void) {
    first_failure[0] = '\0';
}
