/* CRIU as a worker (`criu swrk`) that is started before it is needed and takes its request over a socket
 * of packets. The messages are those of CRIU's images/rpc.proto. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { CRIU_MAX_BYTES = 65536, CRIU_NOTIFY = 6 };

/* What the other programs here read of an answer. */
struct criu_response {
    /* Of the request it answers; CRIU_NOTIFY: a stage was reached, and CRIU waits for swrk_answer. */
    uint32_t type;
    bool success;
    char stage[32]; /* of a notification, such as "post-restore"; else "" */
};

/* Makes the two ends, both closed at exec. False with errno. */
bool swrk_pair(int *parent_end, int *worker_end);

/* Signals as a program begins with them: none caught, ignored or blocked. */
void reset_signals(void);

/* Becomes `command` with the arguments that make it a worker at `fd`. Comes back with errno. */
void swrk_exec(char *const *command, int fd);

/* Sends one request. False with errno. */
bool swrk_send(int fd, const void *request, size_t size);

/* Says to a notification whether CRIU shall go on. False if CRIU is gone. */
bool swrk_ack_notify(int fd, bool proceed);

/* Reads one message if there is one: its length, 0 at the end, -1 with errno. */
long swrk_receive(int fd, unsigned char *message, size_t size);

/* False if it is no answer of CRIU. */
bool parse_criu_response(const unsigned char *message, size_t size, struct criu_response *response);
