/* Looks up names in the running kernel's type information. See btf.h. */
#include "guests/init/btf.h"

#include <linux/btf.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* By kind, the bytes that follow a btf_type: once, and for each member. Older headers lack the last names. */
static const struct {
    unsigned char fixed, per_member;
} TRAILERS[] = {
    [BTF_KIND_INT] = {4, 0},     [BTF_KIND_ARRAY] = {12, 0},   [BTF_KIND_STRUCT] = {0, 12},
    [BTF_KIND_UNION] = {0, 12},  [BTF_KIND_ENUM] = {0, 8},     [BTF_KIND_FUNC_PROTO] = {0, 8},
    [BTF_KIND_VAR] = {4, 0},     [BTF_KIND_DATASEC] = {0, 12}, [17 /* DECL_TAG */] = {4, 0},
    [19 /* ENUM64 */] = {0, 12},
};

bool load_btf(struct btf *btf) {
    struct stat status;
    FILE *file = fopen("/sys/kernel/btf/vmlinux", "re");
    if (file == NULL) return false;
    size_t size = fstat(fileno(file), &status) == 0 ? (size_t)status.st_size : 0;
    btf->data = size >= sizeof(struct btf_header) ? malloc(size) : NULL;
    bool is_read = btf->data != NULL && fread(btf->data, size, 1, file) == 1;
    fclose(file);
    if (!is_read) {
        free_btf(btf);
        return false;
    }
    const struct btf_header *header = (const void *)btf->data;
    btf->types = btf->data + header->hdr_len + header->type_off;
    btf->types_end = btf->types + header->type_len;
    btf->strings = btf->data + header->hdr_len + header->str_off;
    return true;
}

void free_btf(struct btf *btf) {
    free(btf->data);
    btf->data = NULL;
}

/* Returns the type and stores its ID. Returns NULL at the end, or at a kind whose size is unknown. */
static const struct btf_type *find_type(const struct btf *btf, unsigned kind, const char *name, int *id) {
    *id = 1;
    for (const char *at = btf->types; at < btf->types_end; ++*id) {
        const struct btf_type *type = (const void *)at;
        unsigned found = BTF_INFO_KIND(type->info);
        if (found == kind && strcmp(btf->strings + type->name_off, name) == 0) return type;
        if (found >= sizeof TRAILERS / sizeof *TRAILERS) break;
        at += sizeof *type + TRAILERS[found].fixed + TRAILERS[found].per_member * BTF_INFO_VLEN(type->info);
    }
    return NULL;
}

int find_btf_function(const struct btf *btf, const char *name) {
    int id;
    return find_type(btf, BTF_KIND_FUNC, name, &id) != NULL ? id : -1;
}

int find_btf_member(const struct btf *btf, const char *structure, const char *member) {
    int id;
    const struct btf_type *type = find_type(btf, BTF_KIND_STRUCT, structure, &id);
    if (type == NULL) return -1;
    const struct btf_member *members = (const void *)(type + 1);
    for (unsigned i = 0; i < BTF_INFO_VLEN(type->info); i++)
        if (strcmp(btf->strings + members[i].name_off, member) == 0)
            return (int)BTF_MEMBER_BIT_OFFSET(members[i].offset) / 8;
    return -1;
}
