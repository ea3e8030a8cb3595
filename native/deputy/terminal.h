/*
 * The user's real terminal, as used by the deputy (the relay on the home node) on behalf of a migrated
 * process (the guest). The deputy does not read while its process group is in the background.
 *
 * The rest of job control is normally left to the remote node's kernel. An untrusted node can skip those
 * checks, so the deputy of a tainted tree applies them itself:
 * - Settings take effect only in the foreground, and are undone when the job stops or ends.
 * - Output waits in the background if TOSTOP is set.
 * - The guest's surviving children lose the terminal when the guest exits.
 */
#pragma once
#include "streams/relay-loop.h"
#include "streams/terminal-settings.h"

#include <stdbool.h>

struct home_tty {
    struct channel *channel; /* NULL if the process tree has no terminal */
    bool foreground;
    /*
     * The process group is orphaned, so no shell will bring the group to the foreground. The guest must not
     * be stopped for reading the terminal.
     */
    bool orphaned;
    bool update_due; /* the window size or foreground state changed */
    /* Settings from the guest. Each entry waits until the output that precedes it has been written. */
    struct settings_queue pending_settings;
    bool was_controlling; /* the terminal was the deputy's controlling terminal at the start */
    bool is_tainted;      /* an untrusted node controls the guest; the remaining fields apply only then */
    bool has_root_ended;  /* the terminal's input and settings belong to the next program */
    bool has_deferred;    /* `deferred` takes effect when the deputy is in the foreground */
    bool has_applied;     /* the deputy has replaced `original` with `applied` */
    struct kernel_termios deferred, original, applied;
};

/* Finds the terminal among the channels and installs its read and write operations. */
void home_tty_prepare(struct home_tty *tty, struct streams *streams);

/*
 * Call once per loop iteration. Checks whether the deputy is in the foreground and applies the settings that
 * are due.
 */
void home_tty_work(struct home_tty *tty);

/* Call before the deputy stops. Undoes a tainted guest's settings until the job is in the foreground again.
 */
void home_tty_suspend(struct home_tty *tty);

/* Call when the guest has exited. Undoes a tainted guest's settings, and closes the guest's terminals. */
void home_tty_release(struct home_tty *tty, struct streams *streams);

/*
 * Call when the root of a tainted tree has ended. Undoes the guest's settings, and stops reading the
 * guest's terminals. The output stays open, because output from before the root's end may still be in
 * transit.
 */
void home_tty_end_input(struct home_tty *tty);

/* Handles a TTY frame from the shim, which carries new terminal settings from the guest. */
void home_tty_handle(struct home_tty *tty, const struct frame *frame);

/* Queues a TTY frame if the terminal state has changed and the link to the shim is ready. */
void home_tty_send(struct home_tty *tty, struct relay *relay);
