/* Part of krg-procctl: gives a guest the attributes that someone has set on the guest's deputy. */
#pragma once

#include "base/process/process-handle.h"

/* Applies each change to the process, and stores the errno, or 0, in the corresponding entry of `results`. */
void set_attributes(const AttributeRequest *request, TargetResult *const *results);
