/* Part of krg-ctty.so: restores the settings of prctl(2) that CRIU drops. */
#pragma once
#include <stdbool.h>

/* Call before each request of ptrace(2). Returns false if the restore must fail. */
bool restore_prctl_settings(int request, long tid);
