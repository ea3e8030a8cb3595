/* The two ends of every channel: one for the body, by way of CRIU, one for the shim. */
#pragma once
#include "shim/plan.h"
#include "shim/terminal.h"
#include "streams/relay-loop.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct guest_end {
    int fd;        /* -1 once CRIU has it */
    int target_fd; /* its number in CRIU */
    dev_t device;  /* how it is known again among the body's descriptors */
    ino_t inode;
};

struct ends {
    /* In the order of the plan's channels, then its entrusted files, which have no other end. */
    struct guest_end guest_ends[MAX_CHANNELS + MAX_ROOT_OPENED];
    int count;
    struct pty pty;
};

/* Makes the ends of all channels of the plan, which become channels of `streams`. False after fail(). */
bool make_ends(struct ends *ends, const struct plan *plan, struct streams *streams);

/* In the process that will be CRIU: gives every body's end its number. False if that cannot be. */
bool place_ends(const struct ends *ends);

/* The shim's copies would keep the body from ever seeing an end of file. */
void close_guest_ends(struct ends *ends);

/* Pipes and terminals belong to the body's user, as they did at home: a program may open /dev/stdout
 * again. */
void chown_ends(const struct ends *ends, const struct streams *streams, uint32_t pid);

/* Reads back what the frozen body has not read yet: `channel` receives at this end. Returns the count. */
size_t drain_unread(struct ends *ends, const struct plan *plan, struct channel *channel,
                    unsigned char *buffer, size_t size);

/* The open files of the body that others share at home: only they know how far it has come. The body is
 * held. */
void adopt_guest_files(const struct plan *plan, struct streams *streams);

/* The streams of a body on the move: taken out of its pipes here, put into fresh ones there. */

/* A state that does not fit into one frame is sent as several; all but the last begin with this u32 in
 * place of the signal counts, and a channel that goes on in the next one is named there again. */
#define STATE_CONTINUES 0xffffffffU

/* The body is frozen: reads its pipes empty at both ends and keeps the bytes: what it had not read in
 * front of the channel's receiving queue, what it had written at the end of the sending one. */
void drain_streams(struct ends *ends, const struct plan *plan, struct streams *streams);

/* Queues the STATE frame or frames. */
void send_state(struct relay *relay);

/* What STATE frames before START said, until there are channels to apply it to. */
struct saved_state {
    unsigned char *data;
    size_t size;
};

/* Keeps a STATE frame. */
void store_state_frame(struct saved_state *saved, const struct frame *frame);

/* Begins with what was kept. Channels the body has closed since are added without descriptors. False after
 * fail(). */
bool apply_state(struct saved_state *saved, struct streams *streams);
