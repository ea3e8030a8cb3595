/* Parses a line of /proc/PID/maps, which is also the first line of each entry in /proc/PID/smaps. */
#include "migration/memory/mappings.h"

#include <stdio.h>

bool parse_mapping(const char *line, struct mapping *mapping) {
    mapping->name[0] = '\0';
    return sscanf(line, "%lx-%lx %7s %*s %*s %lu %255s", &mapping->start, &mapping->end, mapping->permissions,
                  &mapping->inode, mapping->name) >= 4;
}

bool is_anonymous_mapping(const struct mapping *mapping) {
    return mapping->inode == 0 && (mapping->name[0] == '\0' || mapping->name[0] == '[');
}
