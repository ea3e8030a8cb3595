/* Stands at a terminal, or between other streams, for a command that has some of its own: copies bytes until
 * the command ends. */
#pragma once
#include "lib/shared-descriptor.h"

#include <stdbool.h>
#include <sys/signalfd.h>
#include <sys/types.h>

enum { STREAM_BUFFER_BYTES = 65536, MAX_STREAMS = 4 };

struct stream {
    struct fdio from, to;
    bool open;            /* more may come from `from` */
    bool is_input;        /* ends with the command, undelivered or not */
    bool to_pty;          /* the end of input is typed, not closed */
    long remaining_bytes; /* after the command ended: bytes still to fetch; -1: no limit yet */
    size_t start, end;
    char buffer[STREAM_BUFFER_BYTES];
};

struct terminal_relay {
    int signals;         /* signalfd */
    int wakeup_fd;       /* what makes it worth while to ask `has_ended`, beside SIGCHLD; -1: nothing */
    int master;          /* of the pty, or -1 */
    bool outer_terminal; /* descriptor 0 is a terminal, in raw mode while this is in its foreground */
    bool foreground;
    /* Passes a signal on to the command. */
    void (*forward_signal)(struct terminal_relay *relay, const struct signalfd_siginfo *info);
    /* Whether the command has, with its wait status. */
    bool (*has_exited)(struct terminal_relay *relay, int *status);
    int stream_count;
    struct stream streams[MAX_STREAMS];
};

/* Adds a stream; both ends are prepared already. */
struct stream *add_stream(struct terminal_relay *relay, const struct fdio *from, const struct fdio *to);

/* Relays until the command has ended and what it wrote is out. Returns its wait status. */
int run_relay(struct terminal_relay *relay);

/* Opens a pty of the devpts in sight, with the outer terminal's settings and size if there is one. Ends
 * the program on failure. */
void open_pty(int *master, int *slave);

/* Gives the outer terminal back, as at exit; run_relay takes it again when this is continued. */
void restore_terminal(void);
