/*
 * Fuzzes the process list that krg-procfs and krg-proc-view parse. The input is one response of the agent,
 * whose rows come from other nodes. Every row is then formatted as /proc files.
 *
 * Covers: commands/cluster-proc/rows.c
 */
#include "commands/cluster-proc/rows.h"
#include "support.h"

#include <stdlib.h>

/* Formats into a buffer of exactly `size` bytes, and checks the lengths that callers rely on. */
static void format_row(const struct view_row *row, size_t size) {
    char *text = malloc(size);
    size_t lengths[] = {view_stat(row, text, size), view_statm(row, text, size), view_comm(row, text, size),
                        view_status(row, 0, text, size), view_cmdline(row, text, size)};
    for (size_t i = 0; i < sizeof lengths / sizeof *lengths; i++)
        if (lengths[i] > size) abort();
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct view view;
    char text[256];
    if (!view_parse(&view, data, size)) return 0;
    for (size_t i = 0; i < view.row_count; i++) {
        if (view_find(&view, view.rows[i].tgid, view.rows[i].pid) != &view.rows[i]) abort();
        format_row(&view.rows[i], 8);
        format_row(&view.rows[i], 4096);
    }
    for (size_t i = 0; i < view.text_count; i++) {
        struct slice path = view.texts[i].path;
        if (*path.text == '/' || memmem(path.text, path.length, "/../", 4) != NULL) abort();
    }
    const struct slice *uptime = view_text_at(&view, "uptime");
    if (uptime != NULL) view_uptime(uptime, 1, text, sizeof text);
    view_free(&view);
    return 0;
}
