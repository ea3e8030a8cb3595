// The paths of a lab (a cluster of virtual nodes on one machine): the lab's state directory under /run, its
// cgroups, and the files that the lab runs from this source tree.
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { defaults } from '../agent/platform/config/defaults';
import { refusal } from '../proto/errors';
import { readText } from './files';
import { LabRefusal } from './refusal';

/** Lab state lives under /run, which is cleared when the machine reboots and the lab ends with it. */
const RUN = '/run';
const PREFIX = 'krglab-';

// A lab's name becomes part of directory and cgroup names, and the length limit is safe for both.
const LAB_NAME = /^[A-Za-z0-9][A-Za-z0-9_-]{0,31}$/;

/** Returns `name` if it is a valid lab name, and otherwise throws a `lab-invalid-name` refusal. */
export function checkLabName(name: string): string {
  if (LAB_NAME.test(name)) return name;
  throw new LabRefusal(refusal('lab-invalid-name', { name }));
}

/** Returns the lab's state directory. */
export function labFolder(lab: string): string {
  return join(RUN, `${PREFIX}${lab}`);
}

/**
 * Returns the directory, outside the node, that holds a node's init PID, log and initial files. The hub,
 * which holds the lab's network, has such a directory too.
 */
export function nodeFolder(lab: string, node: string): string {
  return join(labFolder(lab), node);
}

/** Returns the directory that is copied to the node's /run/krg at boot: krg.toml and tls/. */
export function nodeFiles(lab: string, node: string): string {
  return join(nodeFolder(lab, node), 'files');
}

/**
 * Returns the directory of the data that survives a node's power loss. `krg` holds the node's /run/krg/lib,
 * and `disk` holds the changes to the node's own disk. A node that starts without a krg configuration
 * (`--bare`) and has no disk of its own keeps its changes to /etc in `etc`, and those to /var/lib in `lib`.
 */
export function nodePersistentDir(lab: string, node: string): string {
  return join(nodeFolder(lab, node), 'kept');
}

/**
 * Returns the log file of a node's init and agent, which the node sees as /run/krg/krgd.log. The file
 * outlives the node.
 */
export function nodeLog(lab: string, node: string): string {
  return join(nodeFolder(lab, node), 'krgd.log');
}

/**
 * Returns the cgroup directory of a lab or, with `node`, of one of its nodes. `cgroup2` is the mount point of
 * cgroup v2.
 */
export function labCgroup(cgroup2: string, lab: string, node?: string): string {
  return join(cgroup2, `${PREFIX}${lab}`, ...(node === undefined ? [] : [node]));
}

/** Returns a path in the source tree that contains krglab, whether krglab runs from source or from dist/. */
export function treeFile(...parts: string[]): string {
  return join(treeRoot(), ...parts);
}

/**
 * Returns the path of the CRIU that `npm run setup` found, or else the default installation path. The agent
 * reports a missing CRIU.
 */
export function criuCommand(): string {
  return readText(treeFile('dist/criu-command'))?.trim() ?? defaults.criu.command;
}

function treeRoot(): string {
  let folder = __dirname;
  while (!existsSync(join(folder, 'package.json')) && folder !== '/') folder = dirname(folder);
  return folder;
}
