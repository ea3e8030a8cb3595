// Refusals about JavaScript tasks. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const TASKS_REFUSALS = {} satisfies RefusalDefinitions;
