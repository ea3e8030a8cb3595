/*
 * Reply cache of the homefs file server on the home node. The remote end resends unanswered FUSE requests
 * after a reconnection, and no request may take effect twice. A resent request therefore gets the stored
 * reply. A request that was in flight when a worker process was killed is flagged as in doubt.
 */
#pragma once
#include "sandbox/homefs/common/protocol.h"
#include "sandbox/homefs/common/tls-link.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Large enough for the longest reply. */
struct reply_buffer {
    struct fuse_out_header head;
    char body[MAX_DATA_BYTES + 4096];
};

/* A request that is being executed. Stored in shared memory, which outlives a killed worker. */
struct in_flight_request {
    uint64_t unique;      /* FUSE request ID; 0: free slot */
    uint64_t prior_state; /* set by the handler, to detect after a crash whether the change happened */
};

struct request {
    struct fuse_in_header in; /* `unique` has RESEND_BIT cleared */
    const char *argument;     /* the bytes after the header, followed by a NUL */
    size_t size;
    const char *name, *second_name; /* the strings within `argument`, if any */
    uint64_t change_count;          /* current_change_count() when the request began */
    struct in_flight_request *in_flight;
    bool is_in_doubt; /* a killed worker may already have executed the request */
    struct reply_buffer *reply;
    uint32_t content_bytes; /* file contents behind the reply, which a repeated reply omits */
};

/*
 * Each do_* handler executes one request and returns the number of bytes that it wrote to the reply's body,
 * or -errno. A handler that sends its own reply later returns REPLY_DEFERRED.
 */
enum { REPLY_DEFERRED = INT32_MIN };

/* Allocates the cache in shared memory. Call before supervise_worker(). */
void init_replies(void);
/* Marks the requests that a killed worker left in flight as in doubt. Call at the start of each worker. */
void recover_replies(void);

/* Sets the connection to the remote end, or NULL. Call only while no request is being received. */
void set_reply_link(struct tls_link *connection);
bool has_reply_link(void);

/*
 * Registers a request as in flight; call in order of arrival. Returns false if the request must not be
 * executed, normally because it is already in flight or has just been answered from the cache.
 */
bool begin_request(struct request *request);

/* Sends the reply. `result` is the length of the reply's body, or -errno. */
void send_reply(struct request *request, int result);

/* Sends a FUSE notification (FUSE_NOTIFY_*). Returns false if there is no connection. */
bool send_notification(const struct fuse_out_header *notification);
