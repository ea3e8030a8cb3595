/*
 * State and internal interfaces of krg-deputy, the relay that replaces a migrated process on its home node.
 * The guest is the migrated process itself, which runs on a remote node.
 */
#pragma once
#include "base/agent/frames.h"
#include "guests/deputy/group-sentinel.h"
#include "guests/deputy/signals.h"
#include "guests/deputy/terminal.h"
#include "transport/streams/channel-frames.h"
#include "transport/streams/relay-loop.h"

#include <stdbool.h>
#include <stdint.h>

struct deputy {
    struct relay relay; /* must be the first member; see deputy_of() */
    struct signal_queue signals;
    struct sentinel sentinel;
    struct home_tty tty;
    uint32_t local_signals; /* the signals that act on the deputy, because the guest cannot receive them */
    bool guest_exited;      /* if true, `exit_status` is the guest's wait status */
    bool status_sent;       /* STATUS was sent on the current connection */
    bool file_error_sent;   /* FILE_ERROR was sent on the current connection */
    uint32_t exit_status;
    /*
     * This process is a fork of the exited deputy. The fork relays the streams that the guest's children
     * still use.
     */
    bool is_stream_holder;
    bool is_tree_lost;     /* no more output will arrive, so the stream holder exits after writing the rest */
    long long deadline_ms; /* when a disconnected stream holder assumes the loss; 0: no deadline */
    uint32_t holder_timeout_ms; /* from HOLDER_TIMEOUT; 0: the default */
    /*
     * The latest generation of the guest for which the streams were rewound to a checkpoint. Used to ignore
     * a repeated CHECKPOINT frame that reports the same restart.
     */
    uint32_t replayed_generation;
    bool checkpoint_requested;
    off_t reported_offsets[MAX_CHANNELS]; /* of the shared files at the last OFFSET frame, by channel ID */
};

static inline struct deputy *deputy_of(struct relay *relay) {
    return (struct deputy *)(void *)relay;
}

/*
 * Call once per loop iteration. Exits with the guest's status once the guest has exited and all its output is
 * written. If other remote processes survive and still use the streams, a forked child of the deputy keeps
 * the streams open, as those processes would have done at home.
 */
void exit_if_done(struct deputy *deputy);

/* Returns the milliseconds until exit_if_done() must run, or -1 for no timeout. */
int exit_timeout_ms(const struct deputy *deputy);
