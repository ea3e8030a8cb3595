/*
 * When two processes write to one open file and one of them migrates, they no longer share the file offset.
 * They still share the end of the file, so O_APPEND keeps them from overwriting each other's output.
 */
#pragma once
#include <stdbool.h>

/* Sets or clears O_APPEND on the open file description. Returns false with errno. */
bool set_append(int fd, bool append);
