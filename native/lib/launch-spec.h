/* What a PROGRAM text says of a command that begins here, and a process that is given it. */
#pragma once
#include <stdbool.h>
#include <stddef.h>

enum { MAX_LAUNCH_DESCRIPTORS = 1024 };

/* Strings point into the text. */
struct launch_spec {
    char *text;
    size_t size;
    char **arguments, **environment; /* both end with NULL */
    const char *leadership; /* "none", "group", "session", or "terminal": a session with that terminal */
};

/* Takes a copy of the text apart. False after fail(). */
bool parse_launch_spec(struct launch_spec *program, const char *text, size_t size);

/* The next value of a key behind `after` (NULL: the first); NULL if there is none. */
const char *next_value(const struct launch_spec *program, const char *key, const char *after);

/* The directory, with the rights of its user. False after fail(). */
bool apply_cwd_and_umask(const struct launch_spec *program);

/* Everything but signals and timers: limits, priority, user, rights. In this order nothing is lost that is
 * still needed. False after fail(). */
bool apply_process_state(const struct launch_spec *program);

/* What would disturb one that is held: environment, timers, the signal mask. */
void apply_deferred_state(const struct launch_spec *program);

/* User, groups and capabilities of a command that begins here, as at home. It never gets more than it had. */

/* From here on it is its user, and until leave_file_rights without what root may: he may have named the
 * files. False after fail(). */
bool begin_user_file_access(const struct launch_spec *program);
bool end_user_file_access(void);

/* The last thing that needs rights. False after fail(). */
bool apply_credentials(const struct launch_spec *program);
