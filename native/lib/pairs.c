/*
 * Parses "pairs": the lists of NUL-terminated `key=value` strings in which the agent passes parameters to
 * krg's C programs.
 */
#include "lib/pairs.h"

#include "lib/byte-queue.h"

#include <stdlib.h>
#include <string.h>

struct pairs make_pairs(const void *strings, size_t size) {
    char *text = malloc(size + 1);
    if (text == NULL) kill_self();
    memcpy(text, strings, size);
    text[size] = '\0';
    return (struct pairs){text, text, text + size};
}

void free_pairs(struct pairs *pairs) {
    free(pairs->text);
}

bool next_pair(struct pairs *pairs, char **key, char **value) {
    if (pairs->pos >= pairs->end) return false;
    char *equals = strchr(pairs->pos, '=');
    *key = pairs->pos;
    pairs->pos += strlen(pairs->pos) + 1;
    *value = equals != NULL ? equals + 1 : pairs->pos - 1;
    if (equals != NULL) *equals = '\0';
    return true;
}
