/* Reads a text file line by line into a buffer of fixed size; see read-line.h. */
#include "base/files/read-line.h"

bool read_line(char *line, size_t size, FILE *file) {
    size_t length = 0;
    for (int byte = 0; byte != '\n' && (byte = getc_unlocked(file)) != EOF;)
        if (length + 1 < size) line[length++] = (char)byte;
    line[length] = '\0';
    return length > 0 && !ferror(file);
}
