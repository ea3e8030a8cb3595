/*
 * Part of krg-skip.so and krg-ctty.so. CRIU reads the unread data of a tree's own pty from each side, and
 * writes the data to the other side again, after a dump and in a restore. The data thus passes through the
 * terminal's line discipline twice. These functions make the second pass reproduce the result of the first.
 */
#pragma once
#include <stddef.h>

/*
 * Like write(2), but without a pty's processing, which would turn the output "\r\n" into "\r\r\n", and would
 * echo, translate and edit the input again. Returns the count or -errno.
 */
long write_verbatim(int fd, const void *bytes, size_t size);

/*
 * Like read(2), but keeps the end-of-file character (Ctrl-D) that has ended a line of a pty's input, and
 * finally reads the line that is not finished yet. Returns the count or -errno.
 */
long read_verbatim(int fd, void *buffer, size_t size);
