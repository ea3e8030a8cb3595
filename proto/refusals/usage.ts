// Refusals about command-line usage and configuration. Part of the table in table.ts.
import type { RefusalDefinitions } from './definition';

export const USAGE_REFUSALS = {
  'unknown-capability-set': {
    kind: 'bad-input',
    message: ({ name }: { name: string }) => `there is no capability set named ${name}`,
    summary: 'The capability set does not exist.',
    remedy: 'See `krgcapset --help`.',
  },
} satisfies RefusalDefinitions;
