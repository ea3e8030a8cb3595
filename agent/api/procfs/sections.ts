// Encodes the merged cluster-wide /proc (the "view") for the C programs that show the view (decoded in
// native/commands/cluster-proc/rows.c). The view contains each node's process rows, clock offset and first CPU number,
// followed by machine-wide files such as meminfo. Pure functions.
import { encodeControl } from '../../platform/wire/control';
import {
  joinCpuInfo,
  localStat,
  sumLines,
  sumLoad,
  sumStat,
  sumUptime,
  type NodeSystemFiles,
  type ViewClock,
} from './totals';

/** One node's contribution to the view. */
export interface NodePart extends NodeSystemFiles {
  readonly id: number;
  /** True if the node did not reply. The data is then the node's previous reply, or empty. */
  readonly isStale: boolean;
  readonly rows: readonly Buffer[];
  readonly cpus: number;
}

/**
 * Encodes the view as a ProcView message (proto/native/control.proto).
 *
 * @param shiftTicks returns the offset that converts a node's start times to the view's clock
 */
export function encodeView(
  parts: readonly NodePart[],
  selfId: number,
  clockMs: { uptimeMs: number; nowMs: number },
  shiftTicks: (node: number) => number,
): Buffer {
  const clock: ViewClock = {
    uptimeS: clockMs.uptimeMs / 1000,
    bootS: Math.round((clockMs.nowMs - clockMs.uptimeMs) / 1000),
  };
  let cpuBase = 0;
  const nodes = parts.map(({ id, name, isStale, rows, cpus }) => {
    const node = {
      id,
      name: latin1(name),
      isStale,
      shiftTicks: shiftTicks(id),
      cpuBase,
      rows: Buffer.concat(rows),
    };
    cpuBase += cpus;
    return node;
  });
  const texts = [
    ...clusterTexts(parts, clock),
    ...nodeTexts(parts),
    ...localTexts(
      parts.find(({ id }) => id === selfId),
      clock,
    ),
  ];
  const files = texts.map(([path, text]) => ({ path: latin1(path), text: latin1(text) }));
  return encodeControl('ProcView', { nodes, files });
}

function latin1(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}

type VirtualFile = readonly [path: string, text: string];

function clusterTexts(parts: readonly NodePart[], clock: ViewClock): VirtualFile[] {
  const texts: VirtualFile[] = [
    ['stat', sumStat(parts, clock)],
    ['uptime', sumUptime(parts, clock)],
    ['loadavg', sumLoad(parts)],
    ['meminfo', sumLines(parts, 'meminfo')],
  ];
  const hasCpuInfo = parts.some(({ texts: files }) => files.has('cpuinfo'));
  // ps needs a cpuinfo file, but only counts the processors, so a stub is enough when the real files were not
  // requested.
  if (!hasCpuInfo)
    return [
      ...texts,
      [
        'cpuinfo',
        parts
          .flatMap(({ cpus }) => Array.from({ length: cpus }, () => ''))
          .map((_none, index) => `processor\t: ${index}\n\n`)
          .join(''),
      ],
    ];
  return [...texts, ['cpuinfo', joinCpuInfo(parts)], ['vmstat', sumLines(parts, 'vmstat')]];
}

function nodeTexts(parts: readonly NodePart[]): VirtualFile[] {
  return parts.flatMap(({ name, texts }) =>
    [...texts].map(([file, text]): VirtualFile => [`nodes/${name}/${file}`, text]),
  );
}

// Returns this node's own files, for readers with the capability SEE_LOCAL_PROC_STAT. The uptime remains that
// of the view, because process start times are relative to the view's clock.
function localTexts(localPart: NodePart | undefined, clock: ViewClock): VirtualFile[] {
  return [...(localPart?.texts ?? [])]
    .filter(([file]) => file !== 'uptime')
    .map(([file, text]) => [`local/${file}`, file === 'stat' ? localStat(text, clock) : text]);
}
