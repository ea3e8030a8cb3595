/*
 * Passes a DeputyPlan message to krg-deputy, hex-encoded in the environment variable KRG_DEPUTY_PLAN. The
 * deputy cannot take arguments, because its argv is the command line of the program that it replaces.
 */
#pragma once
#include "base/agent/control.h"

/* Returns the environment entry "KRG_DEPUTY_PLAN=...", which the caller frees, or NULL without memory. */
char *format_deputy_plan(const DeputyPlan *plan);

/*
 * Decodes the plan in the NULL-terminated `environment` into a message for free_control(). Sets `*plan` to
 * NULL if the variable is absent. Returns false after fail() if the value cannot be decoded. Prints nothing.
 */
bool read_deputy_plan(char *const *environment, DeputyPlan **plan);
