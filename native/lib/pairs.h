/* Reads the `key=value` strings of environments. */
#pragma once
#include <stddef.h>
#include <string.h>

/* Returns the value in `pair`, or NULL if the pair's key is not `key`. */
static inline const char *value_of(const char *pair, const char *key) {
    size_t length = strlen(key);
    return strncmp(pair, key, length) == 0 && pair[length] == '=' ? pair + length + 1 : NULL;
}
