// Prints the bash completion scripts of the commands in `TOOLS` as one JSON object, keyed by command
// name. `krgadm install` runs this file as a separate program, because this file imports krgadm, and an
// import in the other direction would form a cycle.
import { checkpoint } from '../processes/checkpoint';
import { completionScript, describeTool } from './completion';
import { krgadm } from './krgadm';
import { mosctl } from './node';
import { krgpkill } from '../processes/krgpkill';
import { krgviewCommand } from '../krgview-command';
import { parseArguments } from '../../in-agent/command-line';
import { krgps } from '../../in-agent/krgps';
import { krgwait } from '../../in-agent/krgwait';
import { migrate } from '../../in-agent/migrate';
import { mosmon } from '../mosmon/mosmon';
import { restart } from '../processes/restart';
import type { Tool } from '../../in-agent/command';

const TOOLS: Readonly<Record<string, Tool>> = {
  checkpoint,
  krgadm,
  krgpkill,
  krgps,
  krgview: (argv, terminal) => Promise.resolve(parseArguments(krgviewCommand(terminal), argv, terminal) ?? 0),
  krgwait,
  migrate,
  mosctl,
  mosmon,
  restart,
};

async function main(): Promise<void> {
  const scripts: Record<string, string> = {};
  for (const [name, tool] of Object.entries(TOOLS))
    scripts[name] = completionScript(await describeTool(name, tool));
  process.stdout.write(JSON.stringify(scripts));
}

void main();
