// Refusals about the web interface and the lab. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const WEB_LAB_REFUSALS = {} satisfies RefusalDefinitions;
