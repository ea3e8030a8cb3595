/*
 * Restore of a migrated process tree (the guest) with CRIU, in the shim that becomes the guest's parent on
 * the remote node.
 */
#pragma once
#include "guests/shim/channel-ends.h"
#include "guests/shim/plan.h"

#include <stdbool.h>
#include <sys/types.h>

/*
 * The ptys whose masters belong to the guest itself. The shim creates these ptys with their original numbers
 * before the tree is frozen, and keeps them open until CRIU has restored both sides. The library krg-ctty.so,
 * preloaded into CRIU, assigns each pty to its processes.
 */
struct internal_ptys {
    /* In the order of `plan->internal_ptys`. A slave is -1 unless the pty is a controlling terminal. */
    int masters[MAX_INTERNAL_PTYS], slaves[MAX_INTERNAL_PTYS];
    int count;
    /*
     * A helper that holds the masters for an unprivileged CRIU, which may not copy descriptors from the shim
     * (user-criu.h); 0: no helper.
     */
    pid_t holder;
};

/*
 * Creates the plan's internal ptys in ascending order. Returns false after calling fail() with a message for
 * the user.
 */
bool internal_ptys_create(struct internal_ptys *ptys, struct plan *plan);

/* Sets the window sizes from START. CRIU later sets the same sizes, and thus causes no SIGWINCH. */
void internal_ptys_resize(const struct internal_ptys *ptys, const struct plan *plan);

/*
 * Sets the environment variables that preload and configure krg-ctty.so. Call in the child that will execute
 * CRIU. `holder` is the process that has the masters open. `channel_master` is the master of the relayed
 * terminal, or -1. Returns false with errno set.
 */
bool internal_ptys_export(const struct internal_ptys *ptys, const struct plan *plan, pid_t holder,
                          int channel_master);

/*
 * Closes the shim's copies of the ptys and kills `holder`. Call once the ptys are restored or the restore has
 * failed.
 */
void internal_ptys_close(struct internal_ptys *ptys);

/* A restore in progress. CRIU waits in its post-restore notification until the agent sends RELEASE. */

struct restore {
    pid_t criu; /* 0: not running */
    /*
     * Descriptor of a working directory that the guest's user may not enter. The shim moves CRIU into the
     * directory before CRIU creates processes. 0: not needed.
     */
    int directory;
    /* Socket to the CRIU worker (migration/criu/criu-worker.h) or to the launched child (launch.h); -1:
     * closed. */
    int socket;
    int log;                /* CRIU's log, open for reading; -1: none */
    bool is_launch;         /* remote exec: `socket` leads to a launched child */
    char launch_error[512]; /* why the launch failed */
};

/* Progress reported by CRIU or by the launched child. */
enum restore_event {
    RESTORE_NO_EVENT,
    RESTORE_PAUSED,  /* restored but not yet run; waiting for release_guest() */
    RESTORE_RESUMED, /* the guest is running */
    RESTORE_FAILED,  /* launches only; CRIU reports its errors in its log */
};

/*
 * Starts CRIU with the guest's channel ends. CRIU then waits for request_restore(). Returns false after
 * calling fail().
 */
bool start_criu(struct restore *restore, const struct plan *plan, struct ends *ends,
                struct internal_ptys *ptys);

/* Sends the plan's restore request to CRIU. Returns false after calling fail(). */
bool request_restore(struct restore *restore, const struct plan *plan);

/*
 * Launches a new program by remote exec, in place of start_criu() and request_restore(). Returns false after
 * calling fail().
 */
bool begin_launch(struct restore *restore, const struct plan *plan, struct ends *ends);

/*
 * Call when `restore->socket` is readable. Acknowledges the notifications that need no decision, and returns
 * the first significant event.
 */
enum restore_event read_restore_event(struct restore *restore);

/* Moves the shim, and thus CRIU, into `restore->directory`. Call in the monitor (monitor.h). */
void enter_restricted_directory(const struct restore *restore);

/*
 * Moves the shim out of the guest's working directory, which the shim entered so that the restored processes
 * would inherit it. Call in the monitor, once CRIU has created all processes.
 */
void leave_restricted_directory(struct restore *restore);

/* Lets the paused guest run. Returns false if CRIU or the launched child has exited. */
bool release_guest(struct restore *restore);

/* Makes CRIU kill the restored processes, or exit if it has not received a request yet. */
void abort_restore(struct restore *restore);

/* Copies the most informative line of CRIU's log into `text`, or "" if there is none. Closes the log. */
void read_log_error(struct restore *restore, char *text, size_t size);
