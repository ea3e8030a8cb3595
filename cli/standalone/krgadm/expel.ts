// krgadm nodes expel, krgadm node expel and bring: processes leave a node or come home to it, and it is said
// what goes where and why what stays does.
import type { DrainEvent__Output as ExpelEvent, DrainRequest } from '../../../proto';
import { withAgent } from '../connection';
import { reportRefusal, type Terminal } from '../../in-agent/command';

export interface ExpelOptions {
  readonly all?: boolean;
}

/** What became of it, in words that follow the name of the node. */
interface OutcomeLabels {
  readonly migratedVerb: string;
  readonly done: string;
  readonly notDone: string;
  /** What is said of so many that did not move. */
  readonly staying: string;
}

const DRAINED: OutcomeLabels = {
  migratedVerb: 'migrated',
  done: 'drained',
  notDone: 'not drained',
  staying: 'remaining',
};
const WITHOUT_GUESTS: OutcomeLabels = {
  migratedVerb: 'migrated',
  done: 'has no guests',
  notDone: 'still has guests',
  staying: 'remaining',
};
const AT_HOME: OutcomeLabels = {
  migratedVerb: 'returned',
  done: 'has no remote processes',
  notDone: 'still has remote processes',
  staying: 'still remote',
};

/** What has happened so far. */
interface Progress {
  node: string;
  treeCount: number;
  migratedCount: number;
  /** Those that stay although they could move, and those that cannot. */
  migratable: number;
  pinned: number;
}

/**
 * Exit status 0 when nothing is left on the node that could move, 1 otherwise. SIGINT lets moves under way
 * end and begins no others.
 */
export function expelNode(node: string, { all = false }: ExpelOptions, terminal: Terminal): Promise<number> {
  return runDrain({ node, all }, DRAINED, terminal);
}

/** The same for the guests of a node alone. */
export function expelGuests(node: string, terminal: Terminal): Promise<number> {
  return runDrain({ node, guestsOnly: true }, WITHOUT_GUESTS, terminal);
}

/** The other way round: exit status 0 when all processes of the node that are away have come home. */
export function bringHome(node: string, terminal: Terminal): Promise<number> {
  return runDrain({ node, bringHome: true }, AT_HOME, terminal);
}

async function runDrain(
  request: DrainRequest & { readonly node: string },
  labels: OutcomeLabels,
  terminal: Terminal,
): Promise<number> {
  const progress: Progress = { node: request.node, treeCount: 0, migratedCount: 0, migratable: 0, pinned: 0 };
  const stop = new AbortController();
  const interrupt = (): void => {
    stop.abort();
    terminal.print('interrupted; waiting for migrations in progress\n');
  };
  // a second one ends us at once, as by default; the agent then stops as well
  process.once('SIGINT', interrupt);
  try {
    const done = await withAgent((agent) =>
      agent.drain(request, (event) => printEvent(event, progress, terminal), stop.signal),
    );
    return done.ok
      ? printSummary(progress, labels, stop.signal.aborted, terminal)
      : reportRefusal(done.error, terminal);
  } finally {
    process.off('SIGINT', interrupt);
  }
}

function printEvent(event: ExpelEvent, progress: Progress, terminal: Terminal): void {
  if (event.nodeName !== '') progress.node = event.nodeName;
  if (event.treeCount > 0) progress.treeCount = event.treeCount;
  if (event.pid === 0) return;
  if (event.target !== '') {
    progress.migratedCount += 1;
    terminal.print(
      `${progress.migratedCount}/${progress.treeCount} ${event.pid} (${event.comm}) migrated to ${event.target}\n`,
    );
    return;
  }
  progress[event.migratable ? 'migratable' : 'pinned'] += 1;
  terminal.print(`${event.pid} (${event.comm}) not migrated: ${event.reason}\n`);
}

function printSummary(
  { node, migratedCount, migratable, pinned }: Progress,
  { migratedVerb, done, notDone, staying }: OutcomeLabels,
  interrupted: boolean,
  terminal: Terminal,
): number {
  const summary = `${migratedCount} ${migratedCount === 1 ? 'process' : 'processes'} ${migratedVerb}`;
  if (interrupted) terminal.print(`${node}: interrupted, ${summary}\n`);
  else if (migratable > 0) terminal.print(`${node} ${notDone}: ${summary}, ${migratable} ${staying}\n`);
  else if (pinned > 0) terminal.print(`${node}: ${summary}, ${pinned} not migratable\n`);
  else terminal.print(`${node} ${done}: ${summary}\n`);
  return interrupted || migratable > 0 ? 1 : 0;
}
