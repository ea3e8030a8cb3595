// Refusals about membership, calls between nodes and network boot. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const CLUSTER_REFUSALS = {} satisfies RefusalDefinitions;
