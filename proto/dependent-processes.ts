// Finds the processes that depend on a node's helpers, from the agent's state directory, whether or not an agent runs.
// Guards the removal and the upgrade of krg. scripts/debian/preinst does the same before the package is unpacked.
import { refusal, type Refusal } from './errors';
import { HELPER_PROTOCOL } from './protocol-versions';

/** The part of node:fs that this module needs. */
interface Files {
  existsSync(path: string): boolean;
  readdirSync(path: string): string[];
  readFileSync(path: string, encoding: 'utf8'): string;
}

/** The file in the state directory with the `HELPER_PROTOCOL` of the running helpers. krg 0.1.0 wrote none. */
export const HELPER_PROTOCOL_FILE = 'helper-protocol';

/** The directories whose records belong to process trees, each with a description for the error message. */
const RECORD_DIRECTORIES = [
  ['homes', 'runs on another node'],
  ['guests', 'is a guest'],
  ['frozen', 'is migrating'],
  ['following', 'still has memory on this node'],
  ['waiting', 'is migrating'],
] as const;
const RETURNED_HOME = 'has returned home and needs krg until it exits';

/** Returns a phrase such as "65602 (make) is a guest" for each process tree that depends on this node. */
export function describeDependents(files: Files, stateDirectory: string): string[] {
  const dependents = new Map<string, string>();
  for (const [folder, description] of RECORD_DIRECTORIES)
    for (const program of listPrograms(files, `${stateDirectory}/${folder}`)) {
      const isBack = folder === 'guests' && dependents.has(program);
      if (isBack || !dependents.has(program)) dependents.set(program, isBack ? RETURNED_HOME : description);
    }
  return [...dependents].map((parts) => parts.join(' '));
}

/** Returns whether an agent with this build's `HELPER_PROTOCOL` has started the node's helpers. */
export function hasCurrentHelpers(files: Files, stateDirectory: string): boolean {
  const file = `${stateDirectory}/${HELPER_PROTOCOL_FILE}`;
  return files.existsSync(file) && Number(files.readFileSync(file, 'utf8')) === HELPER_PROTOCOL;
}

/** Returns a refusal if processes depend on helpers that this build cannot adopt. */
export function whyUpgradeLosesProcesses(files: Files, stateDirectory: string): Refusal | undefined {
  const processes = hasCurrentHelpers(files, stateDirectory) ? [] : describeDependents(files, stateDirectory);
  return processes.length === 0
    ? undefined
    : refusal('upgrade-processes-remain', { processes: processes.join(', ') });
}

// Returns `PID (command name)` for each state record in a directory.
function listPrograms(files: Files, folder: string): string[] {
  if (!files.existsSync(folder)) return [];
  return files
    .readdirSync(folder)
    .filter((name) => name.endsWith('.json'))
    .map((name) => {
      const [, comm] = /"comm":\s*"([^"\\]+)"/.exec(files.readFileSync(`${folder}/${name}`, 'utf8')) ?? [];
      return `${name.replace(/\..*$/, '')}${comm === undefined ? '' : ` (${comm})`}`;
    });
}
