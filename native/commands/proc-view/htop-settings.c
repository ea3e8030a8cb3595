/*
 * Part of krg-proc-view: adds the NODE column to every screen in a copy of the user's htoprc. htop has no
 * user-defined columns, so commands/preload/node-column.c turns its SECATTR column into NODE.
 */
#include "commands/proc-view/view.h"

#include <stdlib.h>
#include <string.h>

/* SECATTR as a number, which htop accepts in both of its list formats, whatever the column is named. */
#define NODE_FIELD "122"

/* The columns and sort order with which htop starts when it finds no settings. */
static char default_settings[] = "screen_tabs=1\n"
                                 "fields=0 48 17 18 38 39 40 2 46 47 49 1\n"
                                 "sort_key=46\n"
                                 "sort_direction=-1\n";

static bool is_column_list(const char *line) {
    return (strncmp(line, "fields=", 7) == 0 || strncmp(line, "screen:", 7) == 0) &&
           strchr(line, '=') != NULL;
}

/* Writes a line such as "screen:Main=PID USER Command" with NODE before the command, or else at the end. */
static void write_column_list(FILE *file, char *line) {
    const char *key = strsep(&line, "=");
    bool has_node = false;
    fprintf(file, "%s=", key);
    for (const char *column; (column = strsep(&line, " ")) != NULL;) {
        if (*column == '\0' || strcmp(column, "SECATTR") == 0 || strcmp(column, NODE_FIELD) == 0) continue;
        if (!has_node && (strcmp(column, "Command") == 0 || strcmp(column, "1") == 0)) {
            fputs(NODE_FIELD " ", file);
            has_node = true;
        }
        fprintf(file, "%s ", column);
    }
    fputs(has_node ? "\n" : NODE_FIELD "\n", file);
}

/* Copies the settings. Returns whether they contain a list of columns. */
static bool copy_settings(FILE *file, char *text) {
    bool has_columns = false;
    for (char *line; (line = strsep(&text, "\n")) != NULL;) {
        if (is_column_list(line)) {
            write_column_list(file, line);
            has_columns = true;
        } else if (*line != '\0') {
            fprintf(file, "%s\n", line);
        }
    }
    return has_columns;
}

void prepare_htop_settings(void) {
    const char *chosen = getenv("HTOPRC");
    char *text =
        chosen == NULL ? read_settings(".htoprc", "htop/htoprc", "/etc/htoprc") : read_settings_file(chosen);
    FILE *file = create_settings("HTOPRC");
    if (!copy_settings(file, text)) copy_settings(file, default_settings);
    fclose(file);
}
