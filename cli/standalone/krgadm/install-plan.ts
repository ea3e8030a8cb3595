// What krgadm install puts where: the tree's files and, below a root, the places where systemd, man and bash
// look for what an administrator has installed himself. Pure.
import { basename, join } from 'node:path';

/** Where krg is when apt has installed it (scripts/package). */
export const APT_PACKAGE_DIR = '/usr/lib/krg';

/** One file to be put in place. `target` is absolute, below the root. */
export interface PlannedFile {
  readonly target: string;
  readonly text: string;
}

/** What the plan is made of. */
export interface InstallInputs {
  /** Texts of systemd/, by name. */
  readonly units: Readonly<Record<string, string>>;
  /** Texts of docs/reference/man/, by name. */
  readonly manuals: Readonly<Record<string, string>>;
  /** Completion scripts, by name of command. */
  readonly completions: Readonly<Record<string, string>>;
  /** The words that start the agent, absolute, without --config. */
  readonly agent: readonly string[];
}

/** Where the files of systemd/ go. */
export const SYSTEMD_TARGETS = {
  'krgd.service': '/usr/local/lib/systemd/system/krgd.service',
  'krg.slice': '/usr/local/lib/systemd/system/krg.slice',
  'krg.tmpfiles.conf': '/usr/local/lib/tmpfiles.d/krg.conf',
  'krg.sysctl.conf': '/usr/local/lib/sysctl.d/60-krg.conf',
} as const;

/** All files, in order of their targets. */
export function planInstall({ units, manuals, completions, agent }: InstallInputs): PlannedFile[] {
  const files: PlannedFile[] = [
    ...Object.entries(SYSTEMD_TARGETS).map(([name, target]) => ({
      target,
      text: withExecStart(units[name] ?? '', agent),
    })),
    ...Object.entries(manuals).map(([name, text]) => ({
      target: `/usr/local/share/man/man${name.split('.').at(-1) ?? '1'}/${basename(name)}`,
      text,
    })),
    ...Object.entries(completions).map(([name, text]) => ({
      target: `/usr/local/share/bash-completion/completions/${name}`,
      text,
    })),
  ];
  return files.sort((left, right) => (left.target < right.target ? -1 : 1));
}

/** The unit with this machine's Node.js and package in ExecStart: a service finds neither by PATH. */
export function withExecStart(unit: string, agent: readonly string[]): string {
  return unit.replace(/^ExecStart=\S+/m, () => `ExecStart=${agent.map(escapeSystemdArgument).join(' ')}`);
}

// systemd.service(5): % and $ begin something, quotes keep spaces together.
function escapeSystemdArgument(arg: string): string {
  const escaped = arg.replace(/%/g, '%%').replace(/\$/g, '$$$$');
  return /[\s"'\\;]/.test(escaped) ? `"${escaped.replace(/(["\\])/g, '\\$1')}"` : escaped;
}

/** The words that start the agent, from the first line of bin/krgd: `#!/usr/bin/env -S node FLAGS`. */
export function agentCommandLine(script: string, node: string, main: string): string[] {
  const flags = (script.split('\n')[0] ?? '').split(/\s+/).filter((arg) => arg.startsWith('--'));
  return [node, ...flags, main];
}

/** Where `path` is below `root`. */
export function underRoot(root: string, path: string): string {
  return join(root, path);
}
