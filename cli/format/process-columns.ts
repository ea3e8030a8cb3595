// Defines the columns that krgps computes from the agent's process list: each column's key, header, cell text
// and sort value. Columns that only ps(1) provides are in ps-columns.ts.
import type { Process__Output as Process } from '../../proto';
import { formatAge, formatCpuTime } from './time';
import type { NameResolver } from './name-resolver';
import type { TableColumn } from './table';

export interface ProcessColumn extends TableColumn {
  readonly key: string;
  /** Other names that ps(1) accepts for this column. */
  readonly aliases: readonly string[];
  text(process: Process, names: NameResolver): string;
  /** Cell texts by PID. Present only for a column whose values come from running ps(1). */
  readonly texts?: Map<number, string>;
  /** Returns the value that `--sort` compares. */
  sortValue(process: Process, names: NameResolver): number | string;
}

type Value = (process: Process, names: NameResolver) => number | string;

interface Details {
  readonly text?: (process: Process, names: NameResolver) => string;
  readonly aliases?: readonly string[];
  readonly shrinks?: boolean;
  readonly align?: 'left' | 'right';
}

function column(key: string, header: string, sortValue: Value, details: Details = {}): ProcessColumn {
  const {
    text = (process, names): string => String(sortValue(process, names)),
    aliases = [],
    shrinks = false,
    align = 'left',
  } = details;
  return { key, header, align, shrinks, aliases, text, sortValue };
}

const number = (details: Details = {}): Details => ({ align: 'right', ...details });

const defunct = (process: Process): string => (process.state.startsWith('Z') ? ' <defunct>' : '');

/**
 * Returns the command line as ps(1) shows it: the arguments, or `[name]` for a process without arguments (a
 * kernel thread or a zombie).
 */
export function commandLine(process: Process): string {
  const joined = process.args.join(' ').trimEnd();
  return joined === '' ? `[${process.comm}]${defunct(process)}` : joined;
}

/**
 * Returns the reason why a process cannot migrate or is not migrated automatically, or an empty string if
 * there is no obstacle.
 */
export function stayReason({ cantmove, noAutoReason }: Pick<Process, 'cantmove' | 'noAutoReason'>): string {
  return cantmove || (noAutoReason === '' ? '' : `manual only: ${noAutoReason}`);
}

/** Returns `stayReason` as one word: the refusal code if there is one, and otherwise the kind of obstacle. */
export function shortStayReason({ cantmove, noAutoReason, state }: Process): string {
  if (cantmove === '') return noAutoReason === '' ? '' : 'manual-only';
  if (state.startsWith('F')) return 'node-unreachable';
  if (state.startsWith('Q')) return 'queued';
  if (state.startsWith('W')) return 'suspended';
  return /\[([a-z0-9-]+)\]$/.exec(cantmove)?.[1] ?? (state.endsWith('m') ? 'post-copy' : 'not-ready');
}

/** Returns the variant of a column for a narrow table, in which a reason is one word that is never cut. */
export function withShortReason(original: ProcessColumn): ProcessColumn {
  if (original.key !== 'cantmove') return original;
  return { ...original, shrinks: false, text: (process) => shortStayReason(process) || '-' };
}

export const PROCESS_COLUMNS: readonly ProcessColumn[] = [
  column('pid', 'PID', (process) => process.pid, number()),
  column('ppid', 'PPID', (process) => process.ppid, number()),
  column('node', 'NODE', (process) => process.node, {
    text: (process, names) => names.nodeName(process.node),
    aliases: ['where'],
  }),
  column('home', 'HOME', (process) => process.home, {
    text: (process, names) => names.nodeName(process.home),
  }),
  column('nmigs', 'NMIGS', (process) => process.nmigs, number()),
  column('cantmove', 'CANTMOVE', stayReason, {
    text: (process) => stayReason(process) || '-',
    shrinks: true,
  }),
  column('stat', 'STAT', (process) => process.state),
  column(
    'time',
    'TIME',
    (process) => process.cpuMs,
    number({ text: (process) => formatCpuTime(process.cpuMs), aliases: ['cputime'] }),
  ),
  column('comm', 'COMMAND', (process) => process.comm, {
    text: (process) => process.comm + defunct(process),
    aliases: ['ucmd', 'ucomm'],
    shrinks: true,
  }),
  column('args', 'COMMAND', commandLine, { aliases: ['command', 'cmd'], shrinks: true }),
  column('uid', 'UID', (process) => process.uid, number({ aliases: ['euid'] })),
  column('user', 'USER', (process, names) => names.userName(process.uid), { aliases: ['uname', 'euser'] }),
  column(
    'rss',
    'RSS',
    (process) => process.rssBytes,
    number({ text: kibibytes, aliases: ['rsz', 'rssize'] }),
  ),
  column('lock', 'LOCK', (process) => (process.locked ? 1 : 0), number()),
  column('allow', 'ALLOW', (process) => process.allow.join(','), {
    text: (process, names) => nodeNames(process.allow, names) ?? 'all',
  }),
  column('deny', 'DENY', (process) => process.deny.join(','), {
    text: (process, names) => nodeNames(process.deny, names) ?? 'none',
  }),
  column('ckpt', 'CKPT', (process) => process.checkpointAgeMs || Infinity, {
    ...number({ text: ({ checkpointAgeMs }) => (checkpointAgeMs === 0 ? '-' : formatAge(checkpointAgeMs)) }),
  }),
  column('load', 'LOAD', (process) => process.load, number({ text: (process) => process.load.toFixed(2) })),
  column(
    'etime',
    'ELAPSED',
    (process) => process.ageMs,
    number({ text: (process) => formatCpuTime(process.ageMs) }),
  ),
  column('tty', 'TTY', (process) => process.tty, {
    text: (process) => process.tty || '?',
    aliases: ['tt', 'tname'],
  }),
  column(
    'progress',
    'PROGRESS',
    (process) => process.progress,
    number({ text: ({ progress }) => (progress === 0 ? '-' : `${Math.floor(progress * 100)}%`) }),
  ),
  column(
    'tree',
    'TREE',
    (process) => process.treeRoot,
    number({ text: (process) => String(process.treeRoot || '-') }),
  ),
];

function nodeNames(nodes: readonly number[], names: NameResolver): string | undefined {
  return nodes.length === 0 ? undefined : nodes.map((node) => names.nodeName(node)).join(',');
}

function kibibytes(process: Process): string {
  return String(Math.round(process.rssBytes / 1024));
}

/** Looks up a column by key or alias. */
export function findColumn(key: string): ProcessColumn | undefined {
  return PROCESS_COLUMNS.find((candidate) => candidate.key === key || candidate.aliases.includes(key));
}
