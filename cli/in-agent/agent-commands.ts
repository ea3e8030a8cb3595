// The commands that an agent runs for somebody: they only ask it and print.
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
