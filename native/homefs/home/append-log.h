/* How long files were to which programs of the room append, when each of these was saved. Begun again from
 * there they append the same once more. */
#pragma once
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

void init_append_log(void);

/* A program has appended so much to this open file, which was like that before. */
void log_append(uint32_t tree_pid, int file, const struct stat *before, size_t size);

/* The program has removed its last name, and it is not kept. */
void forget_appends(uint32_t tree_pid, const struct stat *file);

/* In each worker. */
void recover_append_log(void);

/* CUT: gives the files their lengths back where nobody else wrote behind. */
void roll_back_appends(void);
