/*
 * Looks up names in the running kernel's type information (BTF; see Documentation/bpf/btf.rst). The BPF
 * program of flock-hook.c needs the IDs of kernel functions and the offsets of structure members, which
 * differ between kernel builds.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>

struct btf {
    char *data; /* the contents of /sys/kernel/btf/vmlinux */
    const char *types, *types_end, *strings;
};

/* Reads the kernel's BTF. Returns false if the kernel has none. Release the result with free_btf(). */
bool load_btf(struct btf *btf);
void free_btf(struct btf *btf);

/* Returns the BTF ID of a kernel function, or -1. */
int find_btf_function(const struct btf *btf, const char *name);

/* Returns the offset in bytes of a direct member of a kernel structure, or -1. */
int find_btf_member(const struct btf *btf, const char *structure, const char *member);
