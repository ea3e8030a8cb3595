/* Copies of what a program has open to write to when it is saved: by the time it is begun again that may have
 * another name, or be gone, as temporary files are, or have been written over. */
#include "files/files.h"
#include "files/temporary.h"
#include "lib/cut-file.h"
#include "lib/errors.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MOST_FILES = 64, MOST_BYTES = 16 << 20 };

/* In the directory, which is root's; before this process becomes the user. */
static void open_copies(const char *directory, int flags, int *copies, char *const *files) {
    char name[32];
    int place = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (place < 0) die(EXIT_REFUSED, "cannot open %s: %m", directory);
    for (size_t i = 0; files[i] != NULL; i++) {
        if (i == MOST_FILES) die(EXIT_USAGE, "more than %d files", MOST_FILES);
        snprintf(name, sizeof name, "open-%zu", i);
        copies[i] = openat(place, name, flags | O_NOFOLLOW | O_CLOEXEC, 0600);
    }
    close(place);
}

static bool copy(int from, int to) {
    ssize_t count;
    while ((count = sendfile(to, from, NULL, MOST_BYTES)) > 0) continue;
    return count == 0;
}

void keep_files(char *user, const char *directory, char *const *files) {
    int copies[MOST_FILES];
    char path[PATH_MAX];
    const char *gone = NULL;
    snprintf(path, sizeof path, "%s/temporary/files", directory); /* agent/checkpoint/temporary-files.ts */
    int archive = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    open_copies(directory, O_WRONLY | O_CREAT | O_TRUNC, copies, files);
    become(user);
    for (size_t i = 0; files[i] != NULL; i++) {
        struct stat found;
        int file = open_meant(files[i], O_RDONLY, 0, &found);
        if (file < 0 && errno == ENOENT) {
            /* Else a program whose temporary files come and go all the time would hardly ever be saved. */
            if (extract_temporary(archive, files[i], copies[i]) && fsync(copies[i]) == 0) continue;
            gone = files[i];
        }
        /* An empty one is none, if there was something in the file. */
        if (copies[i] >= 0 &&
            (file < 0 || found.st_size > MOST_BYTES || !copy(file, copies[i]) || fsync(copies[i]) != 0) &&
            ftruncate(copies[i], 0) != 0)
            die(EXIT_REFUSED, "cannot write to %s: %m", directory);
        if (file >= 0) close(file);
    }
    if (gone != NULL) die(EXIT_REFUSED, "%s was there for a moment only", gone);
}

/* A copy of what somebody is writing to is torn: all are locked, and looked at again when the last is copied.
 */
void copy_files(char *user, const char *directory, char *const *files) {
    static struct {
        const char *path;
        int fd;
        struct stat found;
    } all[MOST_FILES];
    int copies[MOST_FILES];
    open_copies(directory, O_WRONLY | O_CREAT | O_EXCL, copies, files);
    become(user);
    for (size_t i = 0; files[i] != NULL; i++) {
        char *at;
        off_t size = (off_t)strtoll(files[i], &at, 10);
        if (*at != ':' || size < 0) die(EXIT_USAGE, "%s is not SIZE:FILE", files[i]);
        if (copies[i] < 0) die(EXIT_REFUSED, "cannot write to %s", directory);
        all[i].path = at + 1;
        all[i].fd = open_meant(all[i].path, O_RDONLY, 0, &all[i].found);
        if (all[i].fd < 0) die(EXIT_REFUSED, "%s: %m", all[i].path);
        if (!lock_whole(all[i].fd, F_RDLCK) || all[i].found.st_size != size)
            die(EXIT_REFUSED, "others write to %s", all[i].path);
    }
    for (size_t i = 0; files[i] != NULL; i++) {
        ssize_t count = 0;
        off_t left = all[i].found.st_size;
        while (left > 0 && (count = sendfile(copies[i], all[i].fd, NULL, (size_t)left)) > 0) left -= count;
        if (count < 0) die(EXIT_REFUSED, "%s: %m", all[i].path);
    }
    for (size_t i = 0; files[i] != NULL; i++)
        if (!is_as_found(all[i].fd, &all[i].found)) die(EXIT_REFUSED, "others write to %s", all[i].path);
}

void make_files(char *user, const char *directory, char *const *files) {
    int copies[MOST_FILES];
    open_copies(directory, O_RDONLY, copies, files);
    become(user);
    umask(0);
    for (size_t i = 0; files[i] != NULL; i++) {
        char *at;
        struct stat kept, made;
        mode_t mode = (mode_t)strtoul(files[i], &at, 10) & 0777;
        off_t least = *at == ':' ? (off_t)strtoll(at + 1, &at, 10) : -1;
        if (*at != ':' || least < 0) die(EXIT_USAGE, "%s is not MODE:SIZE:FILE", files[i]);
        if (copies[i] < 0 || fstat(copies[i], &kept) != 0 || kept.st_size < least) continue;
        int file = open_meant(at + 1, O_WRONLY | O_CREAT | O_EXCL, mode, &made); /* not if it is there */
        if (file >= 0 && !copy(copies[i], file)) warn("%s could not be made again: %m", at + 1);
        if (file >= 0) close(file);
    }
}
