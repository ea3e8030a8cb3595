// Refusals about authorization of users and nodes. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const AUTHORIZATION_REFUSALS = {} satisfies RefusalDefinitions;
