// Finds the resources that a lab (a virtual test cluster) could leak on the machine: processes, cgroups,
// directories and network interfaces.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Lists the processes, the cgroup and the state directory of the named lab. The list is empty if the lab has
 * left nothing behind.
 */
export function leftoversOf(lab: string): string[] {
  const directory = join('/run', `krglab-${lab}`);
  const processes = processesOf(lab).map((line) => `process ${line}`);
  const cgroups = existsSync(cgroupOf(lab)) ? [`cgroup ${cgroupOf(lab)}`] : [];
  return [...processes, ...cgroups, ...(existsSync(directory) ? [`folder ${directory}`] : [])];
}

/** Lists a lab's cgroups, as paths relative to the lab's top-level cgroup. */
export function cgroupsOf(lab: string): string[] {
  const descendants = (path: string): string[] =>
    readdirSync(join(cgroupOf(lab), path), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .flatMap((entry) => [join(path, entry.name), ...descendants(join(path, entry.name))]);
  return descendants('');
}

/** Lists the names of the machine's own network interfaces, sorted. */
export function hostLinks(): string[] {
  return spawnSync('ip', ['-brief', 'link'], { encoding: 'utf8' })
    .stdout.split('\n')
    .map((line) => line.split(/\s/)[0] ?? '')
    .sort();
}

function cgroupOf(lab: string): string {
  const mount =
    /^\S+ \S+ \S+ \S+ (\S+) .* - cgroup2 /m.exec(readFileSync('/proc/self/mountinfo', 'utf8'))?.[1] ??
    '/sys/fs/cgroup';
  return join(mount, `krglab-${lab}`);
}

// The cgroup identifies the processes inside the nodes, and the command line identifies the processes that
// wait for a node from outside. A process with an empty command line is a zombie or is exiting, and is
// ignored because it no longer holds resources.
function processesOf(lab: string): string[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      const commandLine = read(`/proc/${pid}/cmdline`).replaceAll('\0', ' ');
      const inside = read(`/proc/${pid}/cgroup`).includes(`/krglab-${lab}/`);
      return (commandLine !== '' && inside) || commandLine.includes(`/krglab-${lab}/`)
        ? [`${pid} ${commandLine}`]
        : [];
    });
}

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // the process has exited in the meantime
  }
}
