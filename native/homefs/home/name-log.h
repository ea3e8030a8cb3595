/* Names that programs of the room have made, changed and removed since each was saved. Begun again from there
 * they do it once more, and must find what they found then. */
#pragma once
#include <stdint.h>

void init_name_log(void);

/* In each worker: what a killed one held open is closed. */
void recover_name_log(void);

/* All that follows is for nothing of a program before its first MARK.
 * A program has made this name in a directory, which is open and node `parent`. */
void log_creation(uint32_t tree_pid, uint32_t parent, int directory, const char *name);

/* It has removed one, or put another file in its place: that was node `id`, which is still open. */
void log_removal(uint32_t tree_pid, uint32_t parent, const char *name, uint32_t id);

/* It has given a file another name, in a directory which is open and node `to`. */
void log_rename(uint32_t tree_pid, uint32_t from, const char *name, uint32_t to, int directory,
                const char *new_name);

/* CUT, first: a program that has given its place to a file with the work of others has nothing undone. Under
 * the name that it had the program would write over that. */
void check_rename_conflicts(uint64_t departed_ms);

/* CUT: undoes that, the last one first, unless what was written over cannot be put back: names beside a
 * database tell whether it is whole. What others have changed as well is left. */
void roll_back_names(uint64_t departed_ms);
