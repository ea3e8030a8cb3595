/* Each request is done once, whatever breaks: answers are kept for whoever asks again, and what was being
 * done when a worker was killed is remembered as doubtful. */
#pragma once
#include "homefs/protocol.h"
#include "homefs/tls-link.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Room for the longest, with the header before it. */
struct reply_buffer {
    struct fuse_out_header head;
    char body[MAX_DATA_BYTES + 4096];
};

/* What is being done; shared, so that it outlives a worker. */
struct in_flight_request {
    uint64_t unique;      /* 0: nothing */
    uint64_t prior_state; /* whatever tells later if it was done */
};

struct request {
    struct fuse_in_header in; /* `unique` without the mark SENT_AGAIN */
    const char *argument;     /* a NUL is behind it */
    size_t size;
    const char *name, *second_name; /* the strings in it, if there are such */
    uint64_t change_count;          /* how many there had been when it began */
    struct in_flight_request *in_flight;
    bool is_in_doubt; /* a killed worker may have done it */
    struct reply_buffer *reply;
};

void init_replies(void);
void recover_replies(void);

/* The connection to the other end. Only while no request is received. */
void set_reply_link(struct tls_link *connection);

/* Notes that the request is being done. False: it is already, or has been answered again. In the order in
 * which requests came. */
bool begin_request(struct request *request);

/* Sends the answer: `result` bytes in its body, or the number of an error, below 0. */
void send_reply(struct request *request, int result);

/* Sends a notification of the kernel's (FUSE_NOTIFY_*). False: there is no connection. */
bool send_notification(const struct fuse_out_header *notification);
