/* What the agent says of saves of the program. */
#pragma once
#include "deputy/main.h"

/* SAVED: the program is being saved, was saved, or has been begun again from a save. */
void handle_checkpoint(struct deputy *deputy, struct reader *reader);

/* Whether output waits for the save behind it. It does not when the program has ended: it is not begun again.
 */
void set_output_hold(struct streams *streams, bool hold);

/* Asks for a save when too much was given since the last one, or is held. */
void request_checkpoint_if_full(struct deputy *deputy);
