/*
 * A child of krg-restart that parses CRIU's messages and log without privileges. A user controls the CRIU
 * that restores the user's program, and krg-restart is still root at that time. The reader returns only
 * fixed-size results. See docs/design/privilege-separation.md.
 */
#pragma once
#include "migration/criu/criu-worker.h"

#include <sys/types.h>

enum { CRIU_ERROR_BYTES = 300 };

struct criu_reader {
    pid_t pid;
    int socket; /* readable when receive_criu_response() will not block */
};

/* Starts the reader, which receives from `criu_socket` from then on. */
struct criu_reader start_criu_reader(int criu_socket);

/* Receives CRIU's next well-formed message. Returns false if CRIU has closed its socket or the reader has
 * died. */
bool receive_criu_response(const struct criu_reader *reader, struct criu_response *response);

/* Ends the reader, and thus closes the reader's copy of CRIU's socket. */
void stop_criu_reader(const struct criu_reader *reader);

/*
 * Starts another reader to extract the first relevant error message from the descriptor `log` (-1: none),
 * without the source location that precedes the message. Replaces control characters, because the text may go
 * to root's terminal.
 */
void read_criu_error(int log, char text[CRIU_ERROR_BYTES]);
