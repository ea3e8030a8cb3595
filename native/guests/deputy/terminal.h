/*
 * The user's real terminal, as used by the deputy (the relay on the home node) on behalf of a migrated
 * process (the guest). The deputy does not read while its process group is in the background.
 * The rest of job control is left to the remote node's kernel.
 */
#pragma once
#include "transport/streams/relay-loop.h"
#include "transport/streams/terminal-settings.h"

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
};

/* Finds the terminal among the channels and installs its read and write operations. */
void home_tty_prepare(struct home_tty *tty, struct streams *streams);

/*
 * Call once per loop iteration. Checks whether the deputy is in the foreground and applies the settings that
 * are due.
 */
void home_tty_work(struct home_tty *tty);

/* Handles a TTY frame from the shim, which carries new terminal settings from the guest. */
void home_tty_handle(struct home_tty *tty, const struct frame *frame);

/* Queues a TTY frame if the terminal state has changed and the link to the shim is ready. */
void home_tty_send(struct home_tty *tty, struct relay *relay);
