/* The programs of the room that have been saved, or have come with a save: only what these change is noted,
 * and can be undone, for each by itself. To one of them all others are as those at home are. A program is
 * known by the PID of its first process, which the host's end puts into requests (room/wire.h). */
#pragma once
#include "lib/frames.h"

#include <stdbool.h>
#include <stdint.h>

void init_savepoints(void);

/* MARK: a program is being saved, and does not run. */
void handle_savepoint_frame(const struct frame *frame);

/* The last one that came, of whichever program. */
uint64_t latest_savepoint(void);

bool has_savepoint(uint32_t tree_pid);

/* Whether what it writes over now, and does to names, is to be noted: that is not lost already. */
bool is_undo_logged(uint32_t tree_pid);

/* Of what it has changed since this mark not all can be undone. Half of it would be worse than nothing: only
 * what it has appended is cut off then. */
void mark_unrecoverable(uint32_t tree_pid, uint64_t savepoint);

/* The same of all, since the last mark. */
void mark_all_unrecoverable(void);

/* Something that it has changed since this mark stays, and the rest is of use without it. */
void mark_incomplete(uint32_t tree_pid, uint64_t savepoint);

/* CUT or UNDO names these programs, each with its mark. */
void begin_rollback(struct reader entries);

/* The mark back to which its changes are being undone; 0: they are not. */
uint64_t rollback_target(uint32_t tree_pid);

/* Whether what it has changed while this was the last mark is among them. */
bool is_in_rollback(uint32_t tree_pid, uint64_t savepoint);

/* Whether they cannot be after all. */
bool is_unrecoverable(uint32_t tree_pid);

/* One of them stays. */
void count_skipped_change(uint32_t tree_pid);

/* Answers that frame, whose programs these are: how many changes of each have stayed. */
void finish_rollback(uint8_t type, struct reader entries);

/* Nothing is served any more, by later workers neither. */
void set_fenced(void);

bool is_server_fenced(void);
