/* See login-uid.h. */
#include "migration/common/login-uid.h"

#include "base/files/text-files.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

bool set_login_uid(uint32_t uid) {
    static const char PATH[] = "/proc/self/loginuid";
    char current[16], wanted[16];
    if (read_text(PATH, current, sizeof current) < 0)
        return errno == ENOENT && access("/proc/self", F_OK) == 0;
    snprintf(wanted, sizeof wanted, "%u", uid);
    /* With immutable login UIDs, the kernel rejects even a write of the current value. */
    return strcmp(current, wanted) == 0 || write_text(PATH, wanted) == 0;
}
