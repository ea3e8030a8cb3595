// Decides which files `krgadm install` writes. Systemd units, manual pages and completion scripts go to the
// paths under /usr/local where systemd, man and bash look for locally installed software. This module does no
// I/O.
import { basename, join } from 'node:path';

/** krg's directory when installed from the Debian package (see scripts/package). */
export const APT_PACKAGE_DIR = '/usr/lib/krg';

/** A file to install. `target` is an absolute path, interpreted under the installation root. */
export interface PlannedFile {
  readonly target: string;
  readonly text: string;
}

export interface InstallInputs {
  /** The contents of the files in systemd/, by file name. */
  readonly units: Readonly<Record<string, string>>;
  /** The contents of the files in docs/reference/man/, by file name. */
  readonly manuals: Readonly<Record<string, string>>;
  /** Completion scripts, by command name. */
  readonly completions: Readonly<Record<string, string>>;
  /** The agent's command line, with absolute paths and without --config. */
  readonly agent: readonly string[];
  /** The contents of PAM_FILE, or undefined to leave that file alone. */
  readonly pam: string | undefined;
}

/** The installation path of each file in systemd/. */
export const SYSTEMD_TARGETS = {
  'krgd.service': '/usr/local/lib/systemd/system/krgd.service',
  'krg.slice': '/usr/local/lib/systemd/system/krg.slice',
  'krg.logind.conf': '/usr/local/lib/systemd/logind.conf.d/60-krg.conf',
  'krg.tmpfiles.conf': '/usr/local/lib/tmpfiles.d/krg.conf',
  'krg.sysctl.conf': '/usr/local/lib/sysctl.d/60-krg.conf',
} as const;

/** The configuration of the PAM service with which the agent checks accounts (native/services/account). */
export const PAM_FILE = '/etc/pam.d/krg';

/** Returns the default contents of PAM_FILE. `rules` is the distribution's file with the common account rules. */
export function renderPamFile(rules: 'common-account' | 'system-auth'): string {
  return `# Decides whose processes krg may start or restart on this node. See krgd(8).\naccount include ${rules}\n`;
}

/** Returns all files to install, sorted by target path. */
export function planInstall({ units, manuals, completions, agent, pam }: InstallInputs): PlannedFile[] {
  const files: PlannedFile[] = [
    ...(pam === undefined ? [] : [{ target: PAM_FILE, text: pam }]),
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

/**
 * Makes a unit's krgd commands use the absolute paths of this machine's Node.js and krg package, because
 * a service would find neither through PATH.
 */
export function withExecStart(unit: string, agent: readonly string[]): string {
  return unit.replace(
    /^(Exec\w+)=\S+\/krgd\b/gm,
    (_, key: string) => `${key}=${agent.map(escapeSystemdArgument).join(' ')}`,
  );
}

// Escapes an argument as systemd.service(5) requires: % starts a specifier, $ starts a variable, and
// whitespace needs quotes.
function escapeSystemdArgument(arg: string): string {
  const escaped = arg.replace(/%/g, '%%').replace(/\$/g, '$$$$');
  return /[\s"'\\;]/.test(escaped) ? `"${escaped.replace(/(["\\])/g, '\\$1')}"` : escaped;
}

/**
 * Returns the agent's command line. The Node.js flags come from the first line of `script` (bin/krgd):
 * `#!/usr/bin/env -S node FLAGS`.
 */
export function agentCommandLine(script: string, node: string, main: string): string[] {
  const flags = (script.split('\n')[0] ?? '').split(/\s+/).filter((arg) => arg.startsWith('--'));
  return [node, ...flags, main];
}

/** Resolves an absolute `path` under the installation root. */
export function underRoot(root: string, path: string): string {
  return join(root, path);
}
