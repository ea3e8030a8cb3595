// The table of commands that the agent (krgd) runs in its own process on a user's behalf; see
// agent/api/services/command-server.ts. A command that needs more than the agent's API is rerun in its own
// process (see `Terminal.standalone` in command.ts).
import type { Tool } from './command';
import { krgadmInAgent } from './krgadm/query-verbs';
import { krgcapset } from './krgcapset';
import { krgkill } from './krgkill';
import { krgps } from './krgps';
import { krgrenice } from './krgrenice';
import { krgwait } from './krgwait';
import { migrate } from './migrate';

export const COMMANDS: ReadonlyMap<string, Tool> = new Map<string, Tool>([
  ['krgadm', krgadmInAgent],
  ['krgcapset', krgcapset],
  ['krgkill', krgkill],
  ['krgps', krgps],
  ['krgrenice', krgrenice],
  ['krgwait', krgwait],
  ['migrate', migrate],
]);
