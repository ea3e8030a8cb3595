/*
 * Reports the changes of other processes to the remote end, which turns them into inotify events
 * (remote/change-events.h). Part of the homefs file server on the home node. Call each function after the
 * change's invalidations, from the thread that reads the fanotify events. `mask` has the bits of an event.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* An event on a name in a directory. All numbers except `pid` are FUSE node IDs, or 0. */
struct name_change {
    uint32_t directory;
    const char *name;
    uint64_t mask;
    uint32_t pid;
    bool exists;           /* the name exists now */
    uint32_t file;         /* the file that has the name now */
    const uint32_t *named; /* the files that the remote kernel knows under the name, latest first */
    size_t named_count;
};

/* Reports an event on a name. Returns the file whose change was reported, or 0. */
uint32_t report_name_change(const struct name_change *change);

/* Reports a change of the contents or attributes of the file with the FUSE node ID `file`. */
void report_file_change(uint32_t file, uint64_t mask);

/* Reports that any file may have changed. */
void report_lost_changes(void);
