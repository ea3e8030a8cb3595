/* Encodes and decodes the environment variable that holds the parameters of krg-deputy. See deputy-plan.h. */
#include "migration/common/deputy-plan.h"

#include "base/files/text-files.h"
#include "base/system/errors.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char PREFIX[] = "KRG_DEPUTY_PLAN=";

char *format_deputy_plan(const DeputyPlan *plan) {
    size_t size;
    unsigned char *bytes = pack_control(plan, &size);
    char *entry = malloc(sizeof PREFIX + 2 * size);
    if (entry != NULL) {
        char *at = stpcpy(entry, PREFIX);
        for (size_t i = 0; i < size; i++) at += sprintf(at, "%02x", bytes[i]);
    }
    free(bytes);
    return entry;
}

bool read_deputy_plan(char *const *environment, DeputyPlan **plan) {
    *plan = NULL;
    while (*environment != NULL && strncmp(*environment, PREFIX, strlen(PREFIX)) != 0) environment++;
    if (*environment == NULL) return true;
    const char *hex = *environment + strlen(PREFIX);
    const size_t size = strlen(hex) / 2;
    unsigned char *bytes = malloc(size + 1);
    if (bytes == NULL) return fail("out of memory");
    if (parse_hex(hex, bytes, size))
        *plan = UNPACK(deputy_plan, (&(struct frame){.payload = bytes, .size = size}));
    else fail("KRG_DEPUTY_PLAN is not hexadecimal");
    free(bytes);
    return *plan != NULL;
}
