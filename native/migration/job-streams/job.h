/*
 * Internal interfaces of krg-job-streams, which holds the standard streams of a job that was restarted from a
 * checkpoint after a reboot. See main.c.
 */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

enum { STREAM_COUNT = 3, PACKET_BYTES = 4096, PIPE_BYTES = 1 << 20 };

/*
 * The first byte of each packet between the stream holder and the attached client. The client sends the first
 * three types, and the holder sends the others.
 */
enum packet_type {
    PACKET_INPUT = 'i',       /* input for the job */
    PACKET_EOF = 'e',         /* end of input */
    PACKET_WINDOW_SIZE = 'w', /* a struct winsize */
    PACKET_TERMINAL = 't',    /* first packet, if the job has a terminal */
    PACKET_PIPES = 'p',       /* first packet, if the job has no terminal */
    PACKET_STDOUT = 'o',      /* data from standard output or the terminal */
    PACKET_STDERR = 'r',      /* data from standard error */
    PACKET_STATUS = 's',      /* the job exited; carries the wait status */
};

/*
 * Holds the other ends of the standard streams of `child` until the child has exited and its output was
 * collected or has expired. Serves clients on `listener`, which is bound to `path`. In `ends`, a terminal's
 * master appears once for each stream that uses the terminal, and -1 means no stream. Defined in
 * stream-holder.c.
 */
_Noreturn void hold_streams(int listener, const char *path, const int ends[STREAM_COUNT], pid_t child);

/*
 * Moves the unread output of the holder that listens at `path`, if any, into the job's ends of the new
 * streams. That holder's job must have ended. Defined in take-over.c.
 */
void take_over_output(const char *path, const int child_ends[STREAM_COUNT]);

/* Returns a connection to the holder that listens at `path`, or -1 with errno set. Defined in attach.c. */
int connect_to_holder(const char *path);

/* Connects this process's standard streams to the job whose holder listens at `path`. Defined in attach.c. */
_Noreturn void attach_to_job(const char *path);
