/*
 * Writes the payload of krg-inject into the frozen traced process: a piece of machine code (the stub), the
 * arguments with which the stub executes krg-deputy, and the list of descriptors that must survive the
 * execve.
 */
#include "migration/inject/inject.h"

#include "base/files/text-files.h"
#include "base/process/proc.h"
#include "base/system/errors.h"
#include "migration/common/deputy-plan.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

/*
 * The memory holder is the process that keeps the program's memory during post-copy. The holder gets its own
 * name, so that killing the program by name does not kill the holder.
 */
static const char HOLDER_NAME[] = "krg-holder";

static void add_if_cloexec(struct payload *payload, int *count, pid_t pid, int fd) {
    if (*count < MAX_DESCRIPTORS && (descriptor_flags(pid, fd) & O_CLOEXEC) != 0)
        payload->descriptors[(*count)++] = fd;
}

/*
 * Collects the close-on-exec descriptors that the deputy needs, according to the plan in the deputy's
 * environment. Returns false after calling fail() if the plan is malformed.
 */
static bool find_descriptors(struct payload *payload, const struct inject_options *options) {
    DeputyPlan *plan;
    int count = 0;
    bool ok = read_deputy_plan(options->environment, &plan);
    if (plan != NULL) {
        for (size_t i = 0; i < plan->n_channels; i++)
            add_if_cloexec(payload, &count, options->pid, plan->channels[i]->fd);
        for (size_t i = 0; i < plan->n_kept_fds; i++)
            add_if_cloexec(payload, &count, options->pid, plan->kept_fds[i]);
        for (size_t i = 0; i < plan->n_locked_fds; i++)
            add_if_cloexec(payload, &count, options->pid, plan->locked_fds[i]);
    }
    payload->descriptors[count] = -1;
    free_control(plan);
    return ok;
}

/*
 * Copies the strings of `list` into `block`, starting at offset *at. Fills `pointers` with a NULL-terminated
 * array of the strings' addresses in the traced process, where `block` will be located at `address`.
 */
static void pack_strings(unsigned char *block, unsigned long address, char *const *list, size_t *at,
                         unsigned long *pointers) {
    for (; *list != NULL; list++) {
        size_t size = strlen(*list) + 1;
        memcpy(block + *at, *list, size);
        *pointers++ = address + *at;
        *at += size;
    }
    *pointers = 0;
}

static size_t measure_strings(char *const *list, size_t *count) {
    size_t size = 0;
    for (*count = 0; list[*count] != NULL; ++*count) size += strlen(list[*count]) + 1;
    ++*count;
    return size;
}

/*
 * Layout of the data: argv pointers, envp pointers, descriptor list, name of the memory holder, path, and the
 * strings of argv and envp.
 */
static bool install_data(struct payload *payload, const struct inject_options *options, int memory) {
    size_t arguments, variables;
    size_t strings =
        measure_strings(options->arguments, &arguments) + measure_strings(options->environment, &variables);
    size_t pointer_bytes = (arguments + variables) * sizeof(unsigned long);
    size_t size = pointer_bytes + sizeof payload->descriptors + sizeof HOLDER_NAME + strlen(options->path) +
                  1 + strings;
    if (!reserve_data_patch(memory, options->pid, size, &payload->data)) return false;
    unsigned char *block = calloc(1, size);
    if (block == NULL) return fail("out of memory");
    unsigned long *pointers = (unsigned long *)(void *)block;
    size_t at = pointer_bytes;
    unsigned long base = payload->data.address;
    memcpy(block + at, payload->descriptors, sizeof payload->descriptors);
    payload->call.descriptors = base + at;
    at += sizeof payload->descriptors;
    payload->call.holder_name = base + at;
    memcpy(block + at, HOLDER_NAME, sizeof HOLDER_NAME);
    at += sizeof HOLDER_NAME;
    payload->call.path = base + at;
    memcpy(block + at, options->path, strlen(options->path) + 1);
    at += strlen(options->path) + 1;
    payload->call.arguments = base;
    pack_strings(block, base, options->arguments, &at, pointers);
    payload->call.environment = base + arguments * sizeof(unsigned long);
    pack_strings(block, base, options->environment, &at, pointers + arguments);
    bool ok = write_patch(memory, &payload->data, block);
    free(block);
    return ok;
}

bool install_payload(struct payload *payload, const struct inject_options *options, int memory) {
    if (!find_descriptors(payload, options) ||
        !patch_code(memory, options->pid, stub_start, (size_t)(stub_end - stub_start), &payload->code))
        return false;
    payload->call.code = payload->code.address;
    return install_data(payload, options, memory);
}

bool remove_payload(struct payload *payload, int memory) {
    bool data = revert_patch(memory, &payload->data);
    bool code = revert_patch(memory, &payload->code);
    return data && code;
}
