/*
 * Part of krg-proc-view: analyzes the arguments of krgps, krgpgrep and krgpstree. Decides whether krg's
 * built-in process listing can replace ps, and otherwise which files the snapshot of the cluster's /proc must
 * contain.
 */
#include "commands/proc-view/view.h"

#include <stdlib.h>
#include <string.h>

/*
 * Columns that both the built-in listing and ps support. test/unit/cli/in-agent/krgps-native-parity.test.ts
 * checks the column lists against cli/format/process-columns.ts.
 */
static const char COMMON_COLUMNS[] =
    " pid ppid stat time cputime comm ucmd ucomm args command cmd uid euid user uname euser rss rsz rssize etime tty tt tname ";
/* Columns that only the built-in listing supports. */
static const char KRG_ONLY_COLUMNS[] =
    " node where home nmigs cantmove lock ckpt load tree allow deny progress ";
/* Columns that ps derives from stat, status and cmdline alone. */
static const char PLAIN_COLUMNS[] =
    " pid ppid pgid pgrp sid sess session tid lwp spid tty tt tname user uname euser ruser suser uid euid ruid suid gid egid rgid sgid group egroup rgroup comm ucmd ucomm cmd args "
    "command time cputime times cputimes etime etimes start start_time stime lstart bsdstart bsdtime %cpu pcpu c cp %mem pmem rss rsz rssize vsz vsize sz stat state s ni nice pri "
    "nlwp thcount psr cls policy rtprio f flags fname maj_flt min_flt ";

enum { MAX_ITEM = 64 };

static bool is_listed(const char *list, const char *token, size_t length) {
    char padded[MAX_ITEM + 3];
    if (length == 0 || length > MAX_ITEM) return false;
    padded[0] = ' ';
    memcpy(padded + 1, token, length);
    strcpy(padded + 1 + length, " ");
    return strstr(list, padded) != NULL;
}

/*
 * Returns whether all columns in `columns` (such as "pid,-time" or "node=WHERE") appear in `list` or
 * `second_list`. With `any`, one such column is enough.
 */
static bool columns_in(const char *columns, const char *list, const char *second_list, bool any) {
    for (const char *at = columns; *at != '\0';) {
        at += strspn(at, ", \t");
        if (*at == '\0') break;
        const char *name = at + (*at == '+' || *at == '-');
        bool listed = is_listed(list, name, strcspn(name, "=:, \t")) ||
                      is_listed(second_list, name, strcspn(name, "=:, \t"));
        if (listed == any) return any;
        at += strcspn(at, ", \t");
    }
    return !any;
}

struct option {
    const char *value;  /* the option's value, or NULL */
    int argument_count; /* number of argv entries that the option occupies */
};

/*
 * Matches an option with a value in any of the forms -oX, -o X, --format=X and --format X. A `letter` of '\0'
 * means that the option has no short form.
 */
static bool parse_option_value(char **at, char letter, const char *name, struct option *option) {
    size_t length = strlen(name);
    const char *token = *at;
    const char *rest = NULL;
    if (letter != '\0' && token[0] == '-' && token[1] == letter) rest = token + 2;
    else if (strncmp(token, "--", 2) == 0 && strncmp(token + 2, name, length) == 0 &&
             (token[2 + length] == '=' || token[2 + length] == '\0'))
        rest = token + 2 + length + (token[2 + length] == '=');
    if (rest == NULL) return false;
    bool is_separate = *rest == '\0';
    option->value = is_separate ? at[1] : rest;
    option->argument_count = is_separate && at[1] != NULL ? 2 : 1;
    return option->value != NULL;
}

static bool parse_columns_option(char **at, struct option *option) {
    return parse_option_value(at, 'o', "format", option) || parse_option_value(at, '\0', "sort", option);
}

static bool is_one_of(const char *token, const char *const *choices) {
    for (; *choices != NULL; choices++)
        if (strcmp(token, *choices) == 0) return true;
    return false;
}

bool uses_builtin_format(char **arguments) {
    static const char *const plain[] = {"--no-headers", "--all",  "-w",        "--wide",
                                        "-h",           "--help", "--version", NULL};
    static const char *const every[] = {"-e", "-A", "--every", NULL};
    bool all_supported = true, has_columns = false, wants_all = false;
    struct option option;
    for (char **at = arguments; *at != NULL; at += option.argument_count) {
        option.argument_count = 1;
        if (parse_columns_option(at, &option)) {
            if (columns_in(option.value, KRG_ONLY_COLUMNS, "", true)) return true;
            all_supported =
                all_supported && columns_in(option.value, KRG_ONLY_COLUMNS, COMMON_COLUMNS, false);
            has_columns = true;
        } else if (is_one_of(*at, every)) {
            wants_all = true;
        } else if (!parse_option_value(at, 'p', "pid", &option) && !is_one_of(*at, plain)) {
            all_supported = false;
        }
    }
    return all_supported && (has_columns || !wants_all);
}

/*
 * Updates `needs` for a group of option letters, such as -ef or aux. An unknown letter is assumed to need
 * every file.
 */
static void parse_option_letters(const char *letters, const char *known_letters, struct needs *needs) {
    for (; *letters != '\0'; letters++) {
        if (strchr("LTmH", *letters) != NULL) needs->threads = true;
        else if (*letters == 'l') needs->wchan = true;
        else if (strchr(known_letters, *letters) == NULL) needs->everything = true;
    }
}

/*
 * Returns whether `token` is a ps option that selects processes. Such an option takes a value, which may be a
 * separate argument.
 */
static bool is_selection_option(const char *token) {
    return token[0] == '-' && token[1] != '\0' && strchr("pCuUgGst", token[1]) != NULL;
}

struct needs ps_needs(char **arguments) {
    static const char *const plain[] = {"--no-headers", "--no-heading", "--headers",
                                        "--forest",     "--deselect",   NULL};
    struct needs needs = {.threads = false};
    struct option option;
    for (char **at = arguments; *at != NULL; at += option.argument_count) {
        option.argument_count = 1;
        if (parse_columns_option(at, &option)) {
            if (!columns_in(option.value, PLAIN_COLUMNS, "", false)) needs.everything = true;
        } else if (is_one_of(*at, plain) || strspn(*at, "0123456789,") == strlen(*at)) {
            continue;
        } else if (is_selection_option(*at)) {
            option.argument_count = (*at)[2] == '\0' && at[1] != NULL ? 2 : 1;
        } else if (strncmp(*at, "--", 2) == 0) {
            needs.everything = true;
        } else if ((*at)[0] == '-') {
            parse_option_letters(*at + 1, "AadefFNwHjcy", &needs);
        } else {
            parse_option_letters(*at, "axufwrnhcT", &needs);
        }
    }
    if (needs.everything) needs.threads = needs.memory = needs.machine = true;
    return needs;
}

struct needs pgrep_needs(char **arguments) {
    struct needs needs = {.threads = false};
    for (; *arguments != NULL; arguments++)
        if (strncmp(*arguments, "--ns", 4) == 0 || strncmp(*arguments, "--env", 5) == 0 ||
            strncmp(*arguments, "--cgroup", 8) == 0)
            needs.everything = true;
    return needs;
}

bool names_process(char **arguments) {
    static const char *const options_with_value[] = {"-H",        "-N",      "-C", "--highlight-pid",
                                                     "--ns-sort", "--color", NULL};
    for (; *arguments != NULL; arguments++) {
        if (is_one_of(*arguments, options_with_value) && arguments[1] != NULL) arguments++;
        else if ((*arguments)[0] != '-') return true;
    }
    return false;
}
