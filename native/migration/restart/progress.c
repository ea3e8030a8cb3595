/* Part of krg-restart: shows on the terminal how much of a large program's memory CRIU has restored. */
#include "migration/restart/restart.h"

#include "base/files/text-files.h"
#include "base/io/status-line.h"

#include <stdio.h>
#include <stdlib.h>

enum { MAX_DEPTH = 16, PAGES_PER_MIB = 256 };

/* Returns the resident pages of a process and of the descendants of its main thread. */
static unsigned long resident_pages(long pid, int depth) {
    char path[64], text[4096], *next;
    unsigned long pages = 0;
    snprintf(path, sizeof path, "/proc/%ld/statm", pid);
    if (read_text(path, text, sizeof text) <= 0 || sscanf(text, "%*u %lu", &pages) != 1) return 0;
    snprintf(path, sizeof path, "/proc/%ld/task/%ld/children", pid, pid);
    if (depth == MAX_DEPTH || read_text(path, text, sizeof text) <= 0) return pages;
    for (long child = strtol(text, &next, 10); child > 0; child = strtol(next, &next, 10))
        pages += resident_pages(child, depth + 1);
    return pages;
}

void show_restore_progress(long pid, long long elapsed_ms) {
    char line[100];
    snprintf(line, sizeof line, "restarting %ld: restoring memory, %luM [%llds]", pid,
             resident_pages(pid, 0) / PAGES_PER_MIB, elapsed_ms / 1000);
    show_status(line);
}
