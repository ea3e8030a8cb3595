/*
 * Replaces libFuzzer in the tests: passes each line of standard input, in hexadecimal, to a fuzz target, and
 * prints the number of inputs. The tests therefore need no clang.
 */
#include "support.h"

#include <stdio.h>
#include <stdlib.h>

int main(void) {
    char *line = NULL;
    size_t capacity = 0, count = 0;
    for (ssize_t length; (length = getline(&line, &capacity, stdin)) > 0; count++) {
        size_t size = (size_t)length / 2;
        uint8_t *input = malloc(size);
        for (size_t i = 0; i < size; i++)
            input[i] = (uint8_t)strtoul((char[]){line[2 * i], line[2 * i + 1], '\0'}, NULL, 16);
        LLVMFuzzerTestOneInput(input, size);
        free(input);
    }
    printf("%zu inputs\n", count);
    return 0;
}
