/* The whole of a deputy, for its parts. */
#pragma once
#include "deputy/group-sentinel.h"
#include "deputy/signals.h"
#include "deputy/terminal.h"
#include "lib/frames.h"
#include "streams/channel-frames.h"
#include "streams/relay-loop.h"

#include <stdbool.h>
#include <stdint.h>

struct deputy {
    struct relay relay; /* first */
    struct signal_queue signals;
    struct sentinel sentinel;
    struct home_tty tty;
    bool guest_exited; /* the body has; end_status is what waitpid(2) said there */
    bool status_sent;  /* STATUS was sent over this connection */
    uint32_t exit_status;
    bool is_stream_holder; /* the deputy itself is gone, this goes on with the streams its children still use
                            */
    long long deadline_ms; /* of a keeper without a connection; 0: none */
    uint32_t replayed_generation; /* the incarnation for which the streams went back to where they were when
                                     it was saved */
    bool checkpoint_requested;
    uint64_t keep_append_mask; /* by number of the channel: files that others who are away write to, too */
};

static inline struct deputy *deputy_of(struct relay *relay) {
    return (struct deputy *)(void *)relay;
}

/* Once a round: ends this process as the body ended, when all the body's output is out. If processes of
 * the body outlive the root and still use its streams, a child goes on with them, as those processes
 * themselves would have held them at home. */
void exit_if_done(struct deputy *deputy);

/* Milliseconds until end_if_done wants to be called; -1: never. */
int exit_timeout_ms(const struct deputy *deputy);

/* Regular files that the program shares with others at home: where they stand when it ends. */

/* Of files that others write, too, the end is where both write: see lib/append-mode.h. */
void home_files_prepare(struct streams *streams);

/* OFFSET: how far the body has come. */
void home_files_handle_offset(struct streams *streams, const struct frame *frame);

/* The body has ended: where it wrote last is where the next one writes. */
void home_files_finish(struct deputy *deputy);

/* What the environment tells the deputy. */

/* Reads KRG_DEPUTY=<pid>; 0 if it is missing or wrong. */
uint32_t read_deputy_pid(void);

/* Reads KRG_CHANNELS=<id>:<kind>:<dir>:<fd>[,...] into channels whose descriptors are as given. False if
 * it is not in that form. */
bool read_deputy_channels(struct streams *streams);

/* The lowest descriptor of KRG_KEPT=<fd>[,...] from `first` on; -1 if there is none. */
int next_kept_descriptor(int first);
