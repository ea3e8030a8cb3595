/* What the files of krg-job-streams know of each other. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

enum { STREAM_COUNT = 3, PACKET_BYTES = 4096 };

/* What begins each packet between who keeps the streams of a job and who is attached to them. */
enum packet_type {
    PACKET_INPUT = 'i',       /* bytes for the program */
    PACKET_EOF = 'e',         /* there are no more */
    PACKET_WINDOW_SIZE = 'w', /* of the terminal, a struct winsize */
    PACKET_TERMINAL = 't',    /* the program has one; said first */
    PACKET_PIPES = 'p',       /* it has none */
    PACKET_STDOUT = 'o',      /* bytes of its standard output, or of its terminal */
    PACKET_STDERR = 'r',      /* bytes of its standard error */
    PACKET_STATUS = 's',      /* it has ended, with this one of wait(2) */
};

/* keeper.c: holds the other ends of the standard streams of `child` until that has ended. `ends`: a terminal
 * is at all its numbers, -1 is nothing. */
_Noreturn void hold_streams(int listener, const char *path, const int ends[STREAM_COUNT], pid_t child);

/* attach.c: joins the streams of this process to those of the job that is kept at `path`. */
_Noreturn void attach_to_job(const char *path);
