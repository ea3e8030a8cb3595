/*
 * Recognizes the names of ghosts, CRIU's term for deleted files that are still open. A restore recreates each
 * ghost as krg-NONCE-ghosts/krg-NONCE-ID (agent/platform/criu/image-ghosts.ts).
 * Also part of krg-ctty.so, and therefore calls no function of the C library.
 */
#pragma once
#include <stdbool.h>

/* Whether `name` starts with "krg-NONCE-", as the names of a ghost and of its directory do. */
static inline bool is_ghost_name(const char *name) {
    for (const char *form = "krg-################-"; *form != '\0'; form++, name++) {
        bool is_digit = (*name >= '0' && *name <= '9') || (*name >= 'a' && *name <= 'f');
        if (*form == '#' ? !is_digit : *name != *form) return false;
    }
    return true;
}
