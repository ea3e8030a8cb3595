/* What of a user's files is served to a host at which anybody may be root: what his programs there stand in
 * or have open, and temporary directories. All else can be read as far as everybody may read it, and not be
 * changed. */
#pragma once
#include "homefs/home/replies.h"

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

enum { MAX_EXPORTS = 1 << 14 };

/* Before the keeper. From then on nothing is served but what is lent; `home`: the user's home directory,
 * NULL: he has none. What begins with a dot there, programs obey when he logs in, and it does not go with the
 * directory. */
void init_exports(const char *home);

/* Lends this file, or this directory with all that is in it, if that is neither / nor above the user's home.
 */
void export_path(const char *path);

/* Whether a file that was found by that name in this directory may be known there. */
bool may_look_up(uint32_t directory, const char *name, const struct stat *file);

/* 0, or the error with which the request is answered, below 0. */
int check_exports(const struct request *request);

/* Appends the descriptors that are kept; returns how many there are then. */
size_t list_export_descriptors(int *into, size_t count);
