/*
 * Truncation of appended files for krg-restart. A program that restarts from a checkpoint writes again
 * whatever it appended after the checkpoint, so each such file is truncated to its length at the checkpoint.
 */
#include "restart/restart.h"

#include "lib/errors.h"
#include "lib/truncate-file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

void truncate_appended_file(const char *text) {
    unsigned long long inode;
    long long size, since_ms;
    int used = 0;
    if (sscanf(text, "%llu:%lld:%lld:%n", &inode, &size, &since_ms, &used) != 3 || used == 0) return;
    const char *path = text + used, *reason = truncate_if_unchanged(path, inode, size, since_ms);
    if (reason != NULL)
        warn("%s may contain duplicate output: %s%s%s", path, reason, errno == 0 ? "" : ": ",
             errno == 0 ? "" : strerror(errno));
}
