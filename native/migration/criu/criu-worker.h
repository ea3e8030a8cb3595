/*
 * Minimal client for a CRIU RPC worker (`criu swrk`). The worker can be started ahead of time, and receives
 * its request over a SOCK_SEQPACKET socket. The messages are defined in CRIU's images/rpc.proto.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { CRIU_MAX_BYTES = 65536, CRIU_NOTIFY = 6 };

/* The fields of a CRIU response that krg's C programs need. */
struct criu_response {
    /*
     * The type of the request being answered, or CRIU_NOTIFY if CRIU has reached a stage and waits for
     * swrk_ack_notify().
     */
    uint32_t type;
    bool success;
    char stage[32]; /* for a notification, such as "post-restore"; otherwise "" */
};

/* Creates the socket pair, with close-on-exec set on both ends. Returns false with errno. */
bool swrk_pair(int *parent_end, int *worker_end);

/* Resets all signals to their default action and unblocks them. */
void reset_signals(void);

/* Executes `command` with the extra arguments `swrk FD`. Returns only on failure, with errno. */
void swrk_exec(char *const *command, int fd);

/* Sends one request. Returns false with errno. */
bool swrk_send(int fd, const void *request, size_t size);

/* Answers a notification; `proceed` tells CRIU whether to continue. Returns false if CRIU has exited. */
bool swrk_ack_notify(int fd, bool proceed);

/*
 * Reads one message without blocking. Returns the message's length, 0 at end of file, or -1 with errno
 * (EAGAIN if no message is waiting).
 */
long swrk_receive(int fd, unsigned char *message, size_t size);

/* Returns false if `message` is not a valid CRIU response. */
bool parse_criu_response(const unsigned char *message, size_t size, struct criu_response *response);

/* Copies the option `freeze_cgroup` of a request to `path`. Returns false if it is missing or too long. */
bool read_freeze_cgroup(const void *request, size_t size, char *path, size_t capacity);
