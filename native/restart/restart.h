/* What the files of krg-restart know of each other. */
#pragma once
#include "lib/child-proxy.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* cut.c: gives a file the length that it had: "INODE:SIZE:SINCE:FILE" (lib/cut-file.h), or says why not. */
void truncate_appended_file(const char *text);

/* put-back.c: files that the program has written over since it was saved. */
enum { MAX_ROLLBACK_FILES = 192 }; /* 64, each with two journals */

/* Opens their copies in a directory of root's: "COPY:MODE:FILE" each, where COPY is a number, or -1 of a file
 * that was not there. Ends this process when it cannot. */
void open_checkpoint_copies(const char *directory, const char *const *texts, int text_count);

/* Makes them as they were, with the rights of this process, and says what it has done; none, if one was
 * changed after `since_ms` (ms since 1970), is locked, or is not for its user alone to write to. */
void roll_back_overwritten_files(int64_t since_ms);

/* caller.c: a user's `restart`, and the one that the agent starts for him. */

/* Has the agent start this saved program with the standard streams of this process, and stands for it. */
_Noreturn void restart_via_agent(const char *pid, const char *version);

/* In the one that the agent has started, with the connection to a user's: takes on his standard streams.
 * False if he is gone. */
bool adopt_caller_streams(int caller);

/* Has the program get his signals, and tells him how it stops and ends. */
_Noreturn void proxy_for_caller(pid_t pid, int caller);
