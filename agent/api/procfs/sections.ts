// Encodes the merged cluster-wide /proc (the "view") for the C programs that show the view (decoded in
// native/cluster-proc/rows.c). The view contains each node's process rows, clock offset and first CPU number,
// followed by machine-wide files such as meminfo. Pure functions.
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

const SECTION = { node: 1, text: 2 } as const;
const NODE_HEADER_BYTES = 15;

/** One node's contribution to the view. */
export interface NodePart extends NodeSystemFiles {
  readonly id: number;
  /** True if the node did not reply. The data is then the node's previous reply, or empty. */
  readonly isStale: boolean;
  readonly rows: readonly Buffer[];
  readonly cpus: number;
}

/**
 * Encodes the view as consecutive sections, each with a type (u8), a length (u32) and the bytes.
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
  const nodes = parts.flatMap((part) => {
    const header = Buffer.alloc(NODE_HEADER_BYTES);
    header.writeUInt8(part.id, 0);
    header.writeUInt8(part.isStale ? 1 : 0, 1);
    header.writeDoubleLE(shiftTicks(part.id), 2);
    header.writeUInt32LE(cpuBase, 10);
    header.writeUInt8(part.name.length, 14);
    cpuBase += part.cpus;
    return encodeSection(SECTION.node, [header, Buffer.from(part.name, 'latin1'), ...part.rows]);
  });
  const texts = [
    ...clusterTexts(parts, clock),
    ...nodeTexts(parts),
    ...localTexts(
      parts.find(({ id }) => id === selfId),
      clock,
    ),
  ];
  return Buffer.concat([
    ...nodes,
    ...texts.flatMap(([path, text]) =>
      encodeSection(SECTION.text, [
        Buffer.from([path.length]),
        Buffer.from(path, 'latin1'),
        Buffer.from(text, 'latin1'),
      ]),
    ),
  ]);
}

function encodeSection(kind: number, contents: readonly Buffer[]): Buffer[] {
  const header = Buffer.alloc(5);
  header.writeUInt8(kind, 0);
  header.writeUInt32LE(
    contents.reduce((sum, { length }) => sum + length, 0),
    1,
  );
  return [header, ...contents];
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
