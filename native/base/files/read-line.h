/*
 * Reads a text file line by line into a buffer of fixed size. Use this function instead of fgets(3), which
 * returns the rest of a long line as another line. The kernel does not limit the length of a path in
 * /proc/PID/maps or mountinfo, so the owner of a file could forge any line of those files for fgets.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

/*
 * Stores the first size - 1 bytes of the next line and a NUL in `line`, and skips the rest of that line. The
 * newline counts as a byte of the line. Returns false at the end of the file or after an error.
 */
bool read_line(char *line, size_t size, FILE *file);
