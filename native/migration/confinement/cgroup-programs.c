/* Compares the BPF programs that apply to two cgroups; see cgroup-programs.h. */
#include "migration/confinement/cgroup-programs.h"

#include "base/system/errors.h"

#include <fcntl.h>
#include <linux/bpf.h>
#include <stdint.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    /* Exceeds the number of attach types, so that the types of future kernels are queried too. */
    ATTACH_TYPE_COUNT = 96,
    MAX_PROGRAMS = 1024,
};

struct programs {
    uint32_t count, ids[MAX_PROGRAMS];
};

/* Lists the programs of one attach type, including inherited programs. Returns false with errno set. */
static bool query_programs(int cgroup, uint32_t attach_type, struct programs *programs) {
    union bpf_attr request;
    memset(&request, 0, sizeof request);
    request.query.target_fd = (uint32_t)cgroup;
    request.query.attach_type = attach_type;
    request.query.query_flags = BPF_F_QUERY_EFFECTIVE;
    request.query.prog_ids = (uintptr_t)programs->ids;
    request.query.prog_cnt = MAX_PROGRAMS;
    if (syscall(SYS_bpf, BPF_PROG_QUERY, &request, sizeof request) != 0) return false;
    programs->count = request.query.prog_cnt;
    return true;
}

static bool contains(const struct programs *programs, uint32_t id) {
    for (uint32_t i = 0; i < programs->count; i++)
        if (programs->ids[i] == id) return true;
    return false;
}

bool has_added_cgroup_program(const char *path, const char *reference_path, int error_status) {
    static struct programs programs, reference_programs;
    const int cgroup = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const int reference = open(reference_path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (cgroup < 0 || reference < 0) die(error_status, "cannot open its cgroup: %m");
    for (uint32_t type = 0; type < ATTACH_TYPE_COUNT; type++) {
        /* The query fails for a type that this kernel does not attach to cgroups. */
        if (!query_programs(reference, type, &reference_programs)) continue;
        if (!query_programs(cgroup, type, &programs))
            die(error_status, "cannot list the BPF programs of its cgroup: %m");
        for (uint32_t i = 0; i < programs.count; i++)
            if (!contains(&reference_programs, programs.ids[i])) return true;
    }
    return false;
}
