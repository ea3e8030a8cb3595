/* Internal interfaces of krg-restart, which restores a program from a checkpoint. See main.c. */
#pragma once
#include "base/agent/control.h"
#include "base/process/child-proxy.h"
#include "migration/criu/user-credentials.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct plan {
    const RestartPlan *message; /* with the paths of the --file options filled in */
    struct criu_context criu;
    char **command;   /* CRIU's command line */
    const char *mark; /* for mark_restored() in main.c; may be NULL */
    int caller;       /* connection to the client (caller.c); 0 if there is no client */
};

/* plan.c: decodes and checks the command line. Exits with status 2 if the command line is invalid. */
struct plan read_plan(int argc, char **argv);

/* roll-back-files.c: rollback of the files that the program had open for writing at the checkpoint. */
enum { MAX_ROLLBACK_FILES = 64 };

/* Opens the checkpoint's copies of the files, which are in a directory that belongs to root. Exits on
 * failure. */
void open_checkpoint_copies(const RestartPlan *plan);

/*
 * Restores the files from their copies and truncates the appended files, with the credentials of this
 * process. Overwritten contents are first saved in a backup next to the file, and each backup is reported.
 *
 * Changes no file if any file is locked, or if a file that needs a change is writable by other users or may
 * hold another process's work. Returns false after fail() unless the rollback is complete.
 */
bool roll_back_files(const RestartPlan *plan);

/*
 * caller.c: the client that an ordinary user runs, and the root process that the agent starts for that
 * client.
 */

/*
 * Client: requests that the agent restart the checkpoint with this process's standard streams. Then forwards
 * signals to the program and exits with the program's status.
 */
_Noreturn void restart_via_agent(const char *pid, const char *version);

/*
 * Root process: receives the client's standard streams over the connection `caller` and installs them as
 * descriptors 0 to 2. Returns false if the client is gone.
 */
bool adopt_caller_streams(int caller);

/*
 * For root's restart of a checkpoint of `user`: turns this process into the client, and returns in a root
 * process with a new session, a new pty or pipes as its standard streams, and no other descriptor than the
 * returned connection to the client. The client closes the pty and the pipes when the program exits.
 */
int fork_behind_relay(uid_t user);

/*
 * Root process: delivers the client's signals to the program, and reports the program's stops and exit to the
 * client.
 */
_Noreturn void proxy_for_caller(pid_t pid, int caller);

/* confinement.c: installs the allowlist of the process that rolls back files. Exits on failure. */
void confine_rollback(void);

/* confinement.c: after the restore, keeps only the calls and the capability to signal the program. */
void confine_proxy(void);

/* progress.c: draws the status line (base/io/status-line.h) for the process tree `pid`, which CRIU is
 * restoring.
 */
void show_restore_progress(long pid, long long elapsed_ms);
