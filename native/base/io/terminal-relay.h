/*
 * Relays bytes between this process's terminal or standard streams (the outer side) and a command's own pty
 * or pipes, until the command exits. Also forwards signals and window size changes. Used by krg-lab-enter and
 * krg-restart.
 */
#pragma once
#include "base/io/shared-descriptor.h"

#include <stdbool.h>
#include <sys/signalfd.h>
#include <sys/types.h>

enum { STREAM_BUFFER_BYTES = 65536, MAX_STREAMS = 4 };

struct stream {
    struct fdio from, to;
    bool open;            /* more data may arrive on `from` */
    bool is_input;        /* closed when the command exits, even with undelivered data */
    bool to_pty;          /* end of input is sent as the EOF character, not by closing */
    long remaining_bytes; /* bytes left to read after the command exited; -1 before that */
    size_t start, end;
    char buffer[STREAM_BUFFER_BYTES];
};

struct terminal_relay {
    int signals;   /* signalfd */
    int wakeup_fd; /* Triggers a call of `has_exited` when readable, as SIGCHLD does; -1 if unused. */
    int master;    /* pty master, or -1 */
    /* Descriptor 0 is a terminal, which is kept in raw mode while this process is in the foreground. */
    bool outer_terminal;
    bool keeps_settings; /* no raw mode, because other processes use the outer terminal too */
    bool foreground;
    /* Forwards a signal to the command. */
    void (*forward_signal)(struct terminal_relay *relay, const struct signalfd_siginfo *info);
    /* Returns whether the command has exited, and if so stores its wait status. */
    bool (*has_exited)(struct terminal_relay *relay, int *status);
    int stream_count;
    struct stream streams[MAX_STREAMS];
};

/* Adds a stream. Both ends must already be prepared with fdio_open() or fdio_adopt(). */
struct stream *add_stream(struct terminal_relay *relay, const struct fdio *from, const struct fdio *to);

/*
 * Relays until the command has exited and its output is delivered. After the exit, a termination signal cuts
 * the delivery short. Returns the command's wait status.
 */
int run_relay(struct terminal_relay *relay);

/*
 * Opens a pty in the current mount namespace's devpts, and copies the settings and size of the outer
 * terminal, if any. Exits on failure.
 */
void open_pty(int *master, int *slave);

/*
 * Restores the outer terminal's original settings, which also happens at exit. run_relay() sets raw mode
 * again after a SIGCONT.
 */
void restore_terminal(void);
