/* How long files were to which programs of the room append, when each of these was saved. Begun again from
 * there they append the same once more. */
#pragma once
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

void prepare_appended(void);

/* A program has appended so much to this open file, which was like that before. */
void note_appended(uint32_t program, int file, const struct stat *before, size_t size);

/* The program has removed its last name, and it is not kept. */
void forget_appended(uint32_t program, const struct stat *file);

/* In each worker. */
void restore_appended(void);

/* CUT: gives the files their lengths back where nobody else wrote behind. */
void cut_appended(void);
