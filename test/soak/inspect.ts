// Reads the state of a lab's nodes from outside, through /proc and the cgroup hierarchy, so that the soak
// test does not depend on the agents that it tests.
import { spawnSync } from 'node:child_process';
import { readdirSync, type Dirent } from 'node:fs';
import { join } from 'node:path';
import { labCgroup, nodePersistentDir } from '../../lab/layout';
import { openLab } from '../../lab/state';
import type { Lab } from '../helpers/lab';
import { readFileOrEmpty } from '../helpers/migration';
import type { Usage } from './checks';
import { HOME, NODES } from './plan';

export interface NodeProcess {
  /** The PID in the machine's namespace. */
  readonly pid: number;
  /** The function of one of krg's processes, such as `agent` or `homefs-home-worker`; otherwise the name. */
  readonly role: string;
  readonly status: string;
}

function entriesOf(directory: string): Dirent[] {
  try {
    return readdirSync(directory, { withFileTypes: true });
  } catch {
    return []; // removed in the meantime
  }
}

const field = (status: string, name: string): string =>
  new RegExp(`^${name}:\\s*(\\S+)`, 'm').exec(status)?.[1] ?? '';

// A worker has the name and the user of its supervisor. Other descendants with that name are helpers.
function childRole(parentRole: string, parentStatus: string, status: string): string {
  const base = parentRole.replace(/-(worker|helper)$/, '');
  const isWorker = base === parentRole && field(parentStatus, 'Uid') === field(status, 'Uid');
  return `${base}-${isWorker ? 'worker' : 'helper'}`;
}

/** A view of one lab. */
export class Inspector {
  readonly #cgroup: string;

  constructor(readonly lab: Lab) {
    this.#cgroup = labCgroup(openLab(lab.name).cgroup2, lab.name);
  }

  /** Returns the path through which the machine reaches `path` on a node. */
  pathOn(node: string, path: string): string {
    return `/proc/${this.lab.initPid(node)}/root${path}`;
  }

  /** Lists a node's cgroups, as paths such as `/krg/guests`. The root is the empty string. */
  cgroups(node: string, path = ''): string[] {
    const children = entriesOf(join(this.#cgroup, node, path)).filter((entry) => entry.isDirectory());
    return [path, ...children.flatMap(({ name }) => this.cgroups(node, `${path}/${name}`))];
  }

  pids(node: string, cgroups = this.cgroups(node)): number[] {
    return cgroups
      .flatMap((path) => readFileOrEmpty(join(this.#cgroup, node, path, 'cgroup.procs')).split('\n'))
      .filter((line) => line !== '')
      .map(Number);
  }

  /** Lists a node's processes in the order of their PIDs. */
  processes(node: string): NodeProcess[] {
    const statuses = new Map(this.pids(node).map((pid) => [pid, readFileOrEmpty(`/proc/${pid}/status`)]));
    const roleOf = (pid: number): string => {
      const status = statuses.get(pid) ?? '';
      const name = field(status, 'Name');
      const parentPid = Number(field(status, 'PPid'));
      const parent = statuses.get(parentPid) ?? '';
      if (name === 'krgd') return 'agent';
      if (name === 'krg-init') return pid === this.lab.initPid(node) ? 'init' : 'guest-init';
      if (!name.startsWith('krg-')) return name;
      if (field(parent, 'Name') === name) return childRole(roleOf(parentPid), parent, status);
      const hasSides = name === 'krg-homefs' || name === 'krg-netproxy';
      return name.slice(4) + (hasSides ? `-${readFileOrEmpty(`/proc/${pid}/cmdline`).split('\0')[1]}` : '');
    };
    return [...statuses]
      .filter(([, status]) => status !== '')
      .map(([pid, status]) => ({ pid, role: roleOf(pid), status }))
      .sort((one, other) => one.pid - other.pid);
  }

  /** Lists the processes, mounts, cgroups and files that krg could leak, for `checkLeftovers`. */
  objects(): string[] {
    return NODES.flatMap((node) => {
      const processes = this.processes(node);
      const mounts = processes
        .filter(({ role }) => role.endsWith('init'))
        .flatMap(({ pid }) => readFileOrEmpty(`/proc/${pid}/mountinfo`).trim().split('\n'));
      return [
        ...processes.map(({ role }) => `process ${role}`),
        ...mounts.map((line) => `mount ${line.split(' ')[4]}`),
        ...this.cgroups(node).map((path) => `cgroup ${path}`),
        ...['/run/krg', '/var/tmp', '/dev/shm'].flatMap((path) => this.#files(node, path)),
      ].map((item) => `${node} ${item}`);
    });
  }

  // A directory counts only if its name contains a number, such as a PID. Other directories are permanent.
  #files(node: string, directory: string): string[] {
    if (directory === '/run/krg/proc') return [];
    // A remote node's /var/tmp also shows the machine's files, so only the overlay's upper layer counts.
    const isOverlaid = node !== HOME && directory.startsWith('/var/tmp');
    const upperLayer = join(nodePersistentDir(this.lab.name, node), 'disk', directory);
    return entriesOf(isOverlaid ? upperLayer : this.pathOn(node, directory)).flatMap((entry) => {
      const path = `${directory}/${entry.name}`;
      if (!entry.isDirectory())
        return [`file ${path.replace(/(?<=\/(endpoints|stand-ins)\/)[0-9a-f.]+$/, '*')}`];
      return [...(/\d/.test(entry.name) ? [`file ${path}/`] : []), ...this.#files(node, path)];
    });
  }

  usage(): Usage[] {
    return NODES.flatMap((node) =>
      this.processes(node).map(({ pid, role, status }) => ({
        name: `${node} ${role}`,
        descriptors: entriesOf(`/proc/${pid}/fd`).length,
        memoryMib: Math.round(Number(field(status, 'RssAnon')) / 1024),
      })),
    );
  }

  /** Lists the targets of the agents' descriptors, for a failure report. */
  agentDescriptors(): string[] {
    return NODES.flatMap((node) =>
      this.processes(node)
        .filter(({ role }) => role === 'agent')
        .map(
          ({ pid }) => `${node}\n${spawnSync('ls', ['-l', `/proc/${pid}/fd`], { encoding: 'utf8' }).stdout}`,
        ),
    );
  }

  /** Returns a table of all processes, with their states and kernel wait channels, for a failure report. */
  describe(): string {
    const describeOne = (node: string, { pid, role, status }: NodeProcess): string =>
      [
        node,
        /^NSpid:\s*(.*)/m.exec(status)?.[1]?.replaceAll('\t', '/'),
        role,
        field(status, 'Uid'),
        field(status, 'State'),
        readFileOrEmpty(`/proc/${pid}/wchan`),
        /^0::.*?\/n\d(.*)/m.exec(readFileOrEmpty(`/proc/${pid}/cgroup`))?.[1],
      ].join(' ');
    return NODES.flatMap((node) => this.processes(node).map((one) => describeOne(node, one))).join('\n');
  }
}
