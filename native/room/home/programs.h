/* The programs of the room that have been saved, or have come with a save: only what these change is noted,
 * and can be undone, for each by itself. To one of them all others are as those at home are. A program is
 * known by the PID of its first process, which the host's end puts into requests (room/wire.h). */
#pragma once
#include "lib/frames.h"

#include <stdbool.h>
#include <stdint.h>

void prepare_programs(void);

/* MARK: a program is being saved, and does not run. */
void take_mark(const struct frame *frame);

/* The last one that came, of whichever program. */
uint64_t last_mark(void);

bool is_marked(uint32_t program);

/* Whether what it writes over now, and does to names, is to be noted: that is not lost already. */
bool is_followed(uint32_t program);

/* Of what it has changed since this mark not all can be undone. Half of it would be worse than nothing: only
 * what it has appended is cut off then. */
void lose_since(uint32_t program, uint64_t mark);

/* The same of all, since the last mark. */
void lose_all(void);

/* Something that it has changed since this mark stays, and the rest is of use without it. */
void leave_since(uint32_t program, uint64_t mark);

/* CUT or UNDO names these programs, each with its mark. */
void begin_undoing(struct reader programs);

/* The mark back to which its changes are being undone; 0: they are not. */
uint64_t undone_mark(uint32_t program);

/* Whether what it has changed while this was the last mark is among them. */
bool is_undone(uint32_t program, uint64_t mark);

/* Whether they cannot be after all. */
bool is_lost(uint32_t program);

/* One of them stays. */
void count_left(uint32_t program);

/* Answers that frame, whose programs these are: how many changes of each have stayed. */
void end_undoing(uint8_t type, struct reader programs);

/* Nothing is served any more, by later workers neither. */
void note_given_up(void);

bool is_given_up(void);
