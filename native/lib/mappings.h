/* What /proc/PID/maps says of a mapping, and smaps in the first of its lines. */
#pragma once
#include <stdbool.h>

struct mapping {
    unsigned long start, end, inode;
    char permissions[8];
    char name[256];
};

/* False for a line that is not the first of a mapping. */
bool parse_mapping(const char *line, struct mapping *mapping);
