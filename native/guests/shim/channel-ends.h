/*
 * The local ends of the shim's channels. The shim is the parent of a migrated process tree (the guest) on the
 * remote node. A channel is a pipe, socket or terminal that the shim relays to the home node, or a shared
 * file (offset-keeper.h). The shim keeps one end of each pipe, socket and terminal, and the guest
 * gets the other end. The plan (plan.h) lists the channels, as the agent sent them in the PLAN and START
 * frames.
 */
#pragma once
#include "guests/shim/plan.h"
#include "guests/shim/terminal.h"
#include "transport/streams/relay-loop.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct guest_end {
    int fd;        /* -1 for a closed channel or a file on homefs, and once CRIU has its own copy */
    int target_fd; /* the descriptor number in CRIU */
    dev_t device;  /* with `inode`, identifies this end among the guest's descriptors */
    ino_t inode;
};

struct ends {
    /*
     * One entry for each of the plan's channels, in order, followed by the files that root opens for the
     * guest. Those files have no end in the shim.
     */
    struct guest_end guest_ends[MAX_CHANNELS + MAX_ROOT_OPENED];
    int count;
    struct pty pty;
};

/*
 * Adds the plan's channels to `streams`, creates both ends of each open pipe, socket and terminal, and opens
 * the root-opened files. Returns false after calling fail().
 */
bool make_ends(struct ends *ends, const struct plan *plan, struct streams *streams);

/*
 * Duplicates each guest end to its `target_fd`. Call in the child that will execute CRIU. Returns false on
 * failure.
 */
bool place_ends(const struct ends *ends);

/* Closes the shim's copies of the guest ends. An open copy would prevent EOF from being detected. */
void close_guest_ends(struct ends *ends);

/*
 * Gives the pipes and the terminal to the user of process `pid`, who also owned them at home. A program needs
 * that ownership to reopen /dev/stdout.
 */
void chown_ends(const struct ends *ends, const struct streams *streams, uint32_t pid);

/*
 * Reads back the input that the shim wrote to `channel` but the frozen guest has not read. Returns the number
 * of bytes.
 */
size_t drain_unread(struct ends *ends, struct channel *channel, unsigned char *buffer, size_t size);

/*
 * Transfer of the stream state when the guest migrates onward: this shim drains the guest's pipes, and the
 * next shim refills new pipes.
 */

/*
 * Drains the frozen guest's pipes in both directions. Unread input goes to the front of the channel's receive
 * queue, and output goes to the end of the send queue.
 */
void drain_streams(struct ends *ends, struct streams *streams);

/*
 * Queues the STATE frames that describe the relayed channels, and STATE_END.
 */
void send_state(struct relay *relay);

/* The STATE frames that arrived before START. The frames are stored until the channels exist. */
struct saved_state {
    unsigned char *data;
    size_t size;
};

/* Appends a STATE or STATE_END frame to `saved`. */
void store_state_frame(struct saved_state *saved, const struct frame *frame);

/*
 * Initializes the streams from the stored STATE frames and frees the frames. Channels that the guest has
 * closed are added without descriptors. Returns false after calling fail().
 */
bool apply_state(struct saved_state *saved, struct streams *streams);
