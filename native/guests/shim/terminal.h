/*
 * The terminal of a migrated process tree (the guest) on the remote node. The shim holds the master of a pty
 * in EXTPROC mode. Echo and line editing happen in the user's real terminal on the home node, which the
 * deputy process accesses on the guest's behalf.
 */
#pragma once
#include "transport/streams/relay-loop.h"
#include "transport/streams/terminal-settings.h"

#include <stdbool.h>
#include <sys/types.h>

struct pty {
    struct channel *channel; /* NULL if the guest has no terminal */
    struct kernel_termios settings;
    bool foreground;   /* the program is in the foreground at home */
    pid_t guest_group; /* 0: not known yet */
    /* Settings that the guest has changed and the shim has yet to send, ordered by output offset. */
    struct settings_queue pending_settings;
    bool changed;            /* the guest has changed the settings at least once */
    bool pending_cr;         /* an output \r is withheld, and is dropped if \n follows */
    bool closing;            /* the root process has exited, so a closed slave means EOF */
    long long read_retry_ms; /* when to resume reading or to emit the withheld \r; 0: no such timer */
    long long write_retry_ms;
    long long written_ms; /* when input was last written; 0 once the guest has read the input */
};

/*
 * Creates the channel's pty and makes the pty the controlling terminal of the shim's session. `size` and
 * `settings` may be NULL. Returns the slave, or -1 after calling fail().
 */
int pty_create(struct pty *pty, struct channel *channel, const struct winsize *size,
               const struct kernel_termios *settings);

/* Opens another descriptor of the slave, for temporary use. Returns -1 with errno set. */
int pty_open_slave(const struct pty *pty, int flags);

/*
 * Gives the foreground to the guest's process group or to the shim's group, to match the state at home. Call
 * when `guest_group` or `foreground` changes.
 */
void pty_update_foreground(struct pty *pty);

/* Handles a TTY frame from the deputy, with the window size and foreground state of the real terminal. */
void pty_handle(struct pty *pty, const struct frame *frame);

/*
 * Queues a TTY frame if the guest has changed the settings and all earlier output has been sent. Returns true
 * if a frame was queued, in which case later output may now be sent.
 */
bool pty_send(struct pty *pty, struct relay *relay);

/* Queues the current settings again after a reconnection, because the last change may have been lost. */
void pty_rewind(struct pty *pty);

/* Queues the current settings for the home node, at the current output offset. */
void pty_queue_settings(struct pty *pty);

/* Returns the milliseconds until pty_work() must run, or -1 for no timeout. */
int pty_timeout_ms(const struct pty *pty);

/* Call once per loop iteration. Resumes paused reads and writes whose retry time has come. */
void pty_work(struct pty *pty);

/* Emits a withheld \r as ordinary output, without waiting to see whether \n follows. */
void pty_flush_pending_cr(struct pty *pty);

/* Returns whether the guest has read all input, or needs more bytes (VMIN) than are available. */
bool pty_is_input_consumed(const struct pty *pty);

/* Reads back up to `size` bytes of input that the guest has not read. Returns the number of bytes. */
size_t pty_drain_unread(struct pty *pty, unsigned char *buffer, size_t size);

/*
 * Makes the channel read and write through the pty in packet mode. These operations reverse the pty's newline
 * translation on output, and write canonical input one line at a time.
 */
void pty_install_operations(struct pty *pty);
