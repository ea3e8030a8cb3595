/* What a program appended after it was saved it writes again: its files get the lengths that they had. */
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
