// Where a lab keeps what: its folder under /run, its cgroups, and the parts of this tree it starts.
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { defaults } from '../agent/platform/config/defaults';
import { refusal } from '../proto/errors';
import { readText } from './files';
import { LabRefusal } from './refusal';

/** /run is gone after a boot of the machine, as the lab is. */
const RUN = '/run';
const PREFIX = 'krglab-';

// It becomes part of folder and cgroup names; the limit leaves room for both.
const LAB_NAME = /^[A-Za-z0-9][A-Za-z0-9_-]{0,31}$/;

/** The name, when a lab can have it; refuses with `bad-input` otherwise. */
export function checkLabName(name: string): string {
  if (LAB_NAME.test(name)) return name;
  throw new LabRefusal(refusal('lab-invalid-name', { name }));
}

export function labFolder(lab: string): string {
  return join(RUN, `${PREFIX}${lab}`);
}

/**
 * What belongs to one node (or to "hub") outside of it: its init's PID, its log, the files it starts with.
 */
export function nodeFolder(lab: string, node: string): string {
  return join(labFolder(lab), node);
}

/** What the node finds in /run/krg when it starts: krg.toml and tls/. */
export function nodeFiles(lab: string, node: string): string {
  return join(nodeFolder(lab, node), 'files');
}

/**
 * What a node keeps when it loses power: its /run/krg/lib (`krg`), and what it has written to its own disk (`disk`) or,
 * of a bare node without one, to /etc (`etc`) and /var/lib (`lib`).
 */
export function nodePersistentDir(lab: string, node: string): string {
  return join(nodeFolder(lab, node), 'kept');
}

/**
 * What the node's init and agent print; the node itself sees it as /run/krg/krgd.log. It outlives the node.
 */
export function nodeLog(lab: string, node: string): string {
  return join(nodeFolder(lab, node), 'krgd.log');
}

/** The cgroup of a lab, or with `node` of one of its nodes, below the mount point of cgroup v2. */
export function labCgroup(cgroup2: string, lab: string, node?: string): string {
  return join(cgroup2, `${PREFIX}${lab}`, ...(node === undefined ? [] : [node]));
}

/** A file of the tree krglab itself is part of, compiled or not. */
export function treeFile(...parts: string[]): string {
  return join(treeRoot(), ...parts);
}

/** The CRIU that setup found, else where it would have put one: the agent says so when it is not there. */
export function criuCommand(): string {
  return readText(treeFile('dist/criu-command'))?.trim() ?? defaults.criu.command;
}

function treeRoot(): string {
  let folder = __dirname;
  while (!existsSync(join(folder, 'package.json')) && folder !== '/') folder = dirname(folder);
  return folder;
}
