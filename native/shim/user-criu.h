/* What CRIU needs when it has the rights of the body's user: root does and opens before what the user may
 * not, and hands it over. */
#pragma once
#include "shim/restore.h"

/* In the shim, before CRIU is started. Returns false after fail(). */
bool prepare_user_criu(const struct plan *plan, const struct ends *ends, struct internal_ptys *ptys);

/* In the process that will be CRIU, while it is root's: gives it the body's ends and what memory needs that
 * follows. */
void grant_to_user_criu(const struct plan *plan, const struct ends *ends);
