/* Parses a line of /proc/PID/maps, which is also the first line of each entry in /proc/PID/smaps. */
#pragma once
#include <stdbool.h>

struct mapping {
    unsigned long start, end, inode;
    char permissions[8];
    char name[256];
};

/* Returns false if `line` does not start a mapping, such as a detail line of smaps. */
bool parse_mapping(const char *line, struct mapping *mapping);

/* Returns whether no file backs the mapping. Inode 0 is no proof, because a FUSE server can report 0. */
bool is_anonymous_mapping(const struct mapping *mapping);
