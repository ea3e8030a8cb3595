/*
 * Part of krg-proc-view: adds the NODE column to every window in a copy of the user's toprc. top has no
 * user-defined fields, so commands/preload/node-column.c turns its LXC field into NODE.
 *
 * A toprc lists all fields of each window in display order, after "fieldscur=". A field's code is its index
 * plus 37. Up to procps 3.3.17 (formats 'f' to 'j') a field is one byte, with the top bit set if the field is
 * shown. Later formats have decimal numbers: twice the code, plus 1 if the field is shown.
 */
#include "commands/proc-view/view.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* Indexes of top's fields, which are the same in all versions. */
enum {
    PID = 0,
    PPID = 1,
    UID = 2,
    USER = 3,
    RUSER = 5,
    TTY = 11,
    PR = 14,
    NI = 15,
    CPU = 18,
    TIME = 20,
    MEM = 21,
    VIRT = 22,
    RES = 24,
    CODE = 25,
    DATA = 26,
    SHR = 27,
    MAJOR_FAULTS = 28,
    STATE = 31,
    COMMAND = 32,
    NODE = 51,
    END = -1
};
enum { CODE_OFFSET = 37, SHOWN_BIT = 0x80, FORMAT_J_FIELDS = 86, MAX_FIELDS = 256 };

static const int NAME_WIDTH = 8;      /* of USER and NODE; the setting Fixed_widest adds to both */
static const int MAX_NAME_WIDTH = 20; /* top truncates a longer name and appends "+" */
static const int MIN_COMMAND_WIDTH = 10;
static const int DEFAULT_COLUMNS = 80, MAX_COLUMNS = 512; /* top's limits */

/* The fields that make way for NODE on a narrow screen, least important first. */
static const int EXPENDABLE[] = {SHR, VIRT, PR, NI, MEM, END};

struct field {
    int index;
    bool shown;
};

struct window {
    struct field fields[MAX_FIELDS];
    int count;
};

struct screen {
    int columns;
    int extra_width; /* the value of Fixed_widest */
};

/* Returns the width of a field including its separator. The width of an uncommon field is an estimate. */
static int field_width(int index, const struct screen *screen) {
    switch (index) {
    case STATE: return 2;
    case PR:
    case NI: return 4;
    case CPU:
    case MEM: return 6;
    case RES:
    case SHR: return 7;
    case VIRT: return 8;
    case PID:
    case PPID:
    case TIME: return 10;
    default: return NAME_WIDTH + 1 + (screen->extra_width > 0 ? screen->extra_width : 0);
    }
}

/* Returns the position of a field in the window, or the number of fields if the field is missing. */
static int position_of(const struct window *window, int index) {
    int position = 0;
    while (position < window->count && window->fields[position].index != index) position++;
    return position;
}

/* Returns whether NODE and COMMAND both fit on the screen if NODE is inserted at `position`. */
static bool fits_at(const struct window *window, int position, const struct screen *screen) {
    int width = field_width(NODE, screen) + MIN_COMMAND_WIDTH;
    for (int i = 0; i < position; i++)
        if (window->fields[i].shown) width += field_width(window->fields[i].index, screen);
    return width <= screen->columns;
}

/*
 * Shows NODE before COMMAND, and hides expendable fields until both fit. If they still do not fit, NODE
 * becomes the second field, where it is always visible.
 */
static void add_node_field(struct window *window, const struct screen *screen) {
    struct field *fields = window->fields;
    int old = position_of(window, NODE);
    if (old == window->count) return;
    memmove(fields + old, fields + old + 1, (size_t)(--window->count - old) * sizeof *fields);
    int position = position_of(window, COMMAND);
    for (const int *index = EXPENDABLE; *index != END && !fits_at(window, position, screen); index++)
        if (position_of(window, *index) < position) fields[position_of(window, *index)].shown = false;
    if (position > 1 && !fits_at(window, position, screen)) position = 1;
    memmove(fields + position + 1, fields + position, (size_t)(window->count++ - position) * sizeof *fields);
    fields[position] = (struct field){NODE, true};
}

/* Parses the list of fields at `text`. Returns the end of the list. */
static const char *parse_fields(const char *text, bool is_decimal, struct window *window) {
    for (window->count = 0; window->count < MAX_FIELDS; window->count++) {
        struct field *field = &window->fields[window->count];
        if (is_decimal) {
            char *end;
            int value = (int)strtol(text, &end, 10);
            if (end == text) break;
            *field = (struct field){value / 2 - CODE_OFFSET, value % 2 != 0};
            text = end;
        } else {
            unsigned char byte = (unsigned char)*text;
            if (byte <= ' ') break;
            *field = (struct field){(byte & ~SHOWN_BIT) - CODE_OFFSET, (byte & SHOWN_BIT) != 0};
            text++;
        }
    }
    return text;
}

static void write_fields(FILE *file, const struct window *window, bool is_decimal) {
    for (int i = 0; i < window->count; i++) {
        int code = window->fields[i].index + CODE_OFFSET;
        if (is_decimal) fprintf(file, " %d", 2 * code + window->fields[i].shown);
        else fputc(window->fields[i].shown ? code | SHOWN_BIT : code, file);
    }
}

/*
 * Writes the settings for a user without a toprc: four windows like top's own. The format is that of procps
 * 3.3.17, which later versions also read.
 */
static void write_default_settings(FILE *file, const struct screen *screen) {
    static const struct {
        const char *name;
        int sort_field, color, shown[13];
    } windows[] = {
        {"Def", CPU, 1, {PID, USER, PR, NI, VIRT, RES, SHR, STATE, CPU, MEM, TIME, COMMAND, END}},
        {"Job", PID, 6, {PID, PPID, TIME, CPU, MEM, PR, NI, STATE, VIRT, RES, UID, COMMAND, END}},
        {"Mem", MEM, 5, {PID, MEM, VIRT, RES, CODE, DATA, SHR, MAJOR_FAULTS, CPU, COMMAND, END}},
        {"Usr", USER, 3, {PID, PPID, UID, USER, RUSER, TTY, TIME, CPU, MEM, STATE, COMMAND, END}},
    };
    static const int WINDOW_FLAGS = 193844; /* the value that top saves for an unchanged window */
    fputs("top's Config File (Linux processes with windows)\n"
          "Id:j, Mode_altscr=0, Mode_irixps=1, Delay_time=3.0, Curwin=0\n",
          file);
    for (size_t i = 0; i < sizeof windows / sizeof *windows; i++) {
        struct window window = {.count = 0};
        for (const int *index = windows[i].shown; *index != END; index++)
            window.fields[window.count++] = (struct field){*index, true};
        for (int index = 0; index < FORMAT_J_FIELDS; index++)
            if (position_of(&window, index) == window.count)
                window.fields[window.count++] = (struct field){index, false};
        add_node_field(&window, screen);
        fprintf(file, "%s\tfieldscur=", windows[i].name);
        write_fields(file, &window, false);
        fprintf(
            file,
            "\n\twinflags=%d, sortindx=%d, maxtasks=0, graph_cpus=0, graph_mems=0, double_up=0, combine_cpus=0\n"
            "\tsummclr=%d, msgsclr=%d, headclr=3, taskclr=%d\n",
            WINDOW_FLAGS, windows[i].sort_field, windows[i].color, windows[i].color, windows[i].color);
    }
    fprintf(file, "Fixed_widest=%d, Summ_mscale=1, Task_mscale=0, Zero_suppress=0\n", screen->extra_width);
}

/* Copies `*text` up to and including `key`, and advances `*text`. Returns false if `key` does not occur. */
static bool copy_through(FILE *file, const char **text, const char *key) {
    const char *found = strstr(*text, key);
    if (found == NULL) return false;
    size_t length = (size_t)(found - *text) + strlen(key);
    fwrite(*text, 1, length, file);
    *text += length;
    return true;
}

/* Copies a toprc, and changes only the lists of fields and Fixed_widest. */
static void copy_settings(FILE *file, const char *text, bool is_decimal, struct screen screen) {
    static const char WIDTH_KEY[] = "\nFixed_widest=";
    const char *saved = strstr(text, WIDTH_KEY);
    int saved_width = saved == NULL ? 0 : atoi(saved + strlen(WIDTH_KEY)); /* -1: widen as needed */
    if (screen.extra_width == 0 || saved_width > screen.extra_width) screen.extra_width = saved_width;
    while (copy_through(file, &text, "\tfieldscur=")) {
        struct window window;
        text = parse_fields(text, is_decimal, &window);
        add_node_field(&window, &screen);
        write_fields(file, &window, is_decimal);
    }
    if (copy_through(file, &text, WIDTH_KEY)) {
        fprintf(file, "%d", screen.extra_width);
        text += strspn(text, "-0123456789");
    }
    fputs(text, file);
}

/* Returns the width that the option -w or --width requests, or 0 without that option. */
static int requested_columns(char **arguments) {
    for (; *arguments != NULL; arguments++) {
        const char *token = *arguments;
        if (*token != '-') continue;
        /* Options without a value can precede w in the same argument, and so can a number, as in -bn1w. */
        const char *option = token + 1 + strspn(token + 1, "-1bcHiSs");
        if (*option == 'n' || *option == 'd') option += 1 + strspn(option + 1, "0123456789.");
        if (*option != 'w') continue;
        const char *value = option + strcspn(option, "0123456789");
        if (*value == '\0') value = arguments[1];
        return value != NULL && isdigit((unsigned char)*value) ? atoi(value) : MAX_COLUMNS;
    }
    return 0;
}

static int screen_columns(char **arguments) {
    struct winsize size;
    int requested = requested_columns(arguments);
    if (requested > 0) return requested;
    return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col : DEFAULT_COLUMNS;
}

void prepare_top_settings(char **arguments, size_t name_length) {
    int width = name_length > (size_t)MAX_NAME_WIDTH ? MAX_NAME_WIDTH : (int)name_length;
    struct screen screen = {screen_columns(arguments), width > NAME_WIDTH ? width - NAME_WIDTH : 0};
    const char *text = read_settings(".toprc", "procps/toprc", "/etc/topdefaultrc");
    const char *id = text == NULL ? NULL : strstr(text, "\nId:");
    char format = id == NULL ? '\0' : id[strlen("\nId:")];
    FILE *file = create_settings("KRG_TOPRC");
    if (format >= 'f') copy_settings(file, text, format >= 'k', screen);
    else write_default_settings(file, &screen);
    fclose(file);
}
