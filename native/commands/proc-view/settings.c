/*
 * Part of krg-proc-view: finds the user's settings for top or htop, and creates the temporary copy that the
 * tool reads instead. The copy is on a tmpfs in the tool's private mount namespace, so the user's file is
 * never written, and nothing remains after the tool exits.
 */
#include "commands/proc-view/view.h"

#include "base/files/text-files.h"
#include "base/privileges/exempt-mounts.h"
#include "base/system/errors.h"

#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <unistd.h>

#define SETTINGS_DIRECTORY "/proc/.krg/settings"

char *read_settings_file(const char *path) {
    static char text[1 << 18];
    return read_text(path, text, sizeof text) < 0 ? NULL : text;
}

static char *read_below(const char *directory, const char *subdirectory, const char *name) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s%s", directory, subdirectory, name);
    return read_settings_file(path);
}

static const char *home_directory(void) {
    const char *home = getenv("HOME");
    if (home != NULL && *home == '/') return home;
    const struct passwd *user = getpwuid(getuid());
    return user == NULL ? "" : user->pw_dir;
}

char *read_settings(const char *dotfile, const char *config_file, const char *system_file) {
    const char *home = home_directory(), *config = getenv("XDG_CONFIG_HOME");
    char *text = read_below(home, "", dotfile);
    if (text == NULL)
        text = config != NULL && *config == '/' ? read_below(config, "", config_file)
                                                : read_below(home, ".config/", config_file);
    return text == NULL ? read_settings_file(system_file) : text;
}

FILE *create_settings(const char *variable) {
    static const char path[] = SETTINGS_DIRECTORY "/rc";
    if (exempt_mount("krg", SETTINGS_DIRECTORY, "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC, "mode=700") != 0)
        die(EXIT_REFUSED, "cannot mount %s: %m; after an upgrade of krg, restart krgd", SETTINGS_DIRECTORY);
    FILE *file = fopen(path, "we");
    if (file == NULL) die(EXIT_REFUSED, "cannot create %s: %m", path);
    setenv(variable, path, 1);
    return file;
}
