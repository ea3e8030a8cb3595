// A view as it goes to whoever shows it (native/cluster-proc/rows.c): the rows of every node, its clock and
// CPUs, and the texts about machines. Pure.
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

/** What one node said. */
export interface NodePart extends NodeSystemFiles {
  readonly id: number;
  /** It did not answer; this is what it said before, if anything. */
  readonly isStale: boolean;
  readonly rows: readonly Buffer[];
  readonly cpus: number;
}

/**
 * Sections one after the other: number (u8), length (u32), bytes. `shiftTicks`: what puts the start times of
 * a node on the view's clock.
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
  // ps wants the file without looking for more in it than how many there are.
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

// For who has the capability SEE_LOCAL_PROC_STAT. The uptime stays that of the view, because the start times
// count on it.
function localTexts(localPart: NodePart | undefined, clock: ViewClock): VirtualFile[] {
  return [...(localPart?.texts ?? [])]
    .filter(([file]) => file !== 'uptime')
    .map(([file, text]) => [`local/${file}`, file === 'stat' ? localStat(text, clock) : text]);
}
