// Measures the failure detector in a simulation: the time taken to detect each crash, and the number of false
// suspicions and false deaths.
import type { MemberStatus } from '../../../../agent/cluster/swim/messages';
import type { Detection } from '../api';
import type { World } from '../world';

interface Crash {
  readonly node: number;
  readonly atUs: number;
  suspectUs: number;
  deadUs: number;
  knownToAllUs: number;
  readonly informedNodes: Set<number>;
}

export class Detections {
  /**
   * Whether any node's clock has jumped ahead, which makes that node overestimate the ages of load reports.
   */
  clocksJumped = false;
  private readonly openCrashes = new Map<number, Crash>();
  private readonly crashes: Crash[] = [];
  /** Nodes that have crashed or have left gracefully. */
  private readonly down = new Set<number>();
  /** Live nodes that some peer considers dead. Each counts as one false death, however many peers agree. */
  private readonly falselyDead = new Set<number>();

  constructor(private readonly world: World) {}

  /** Starts measuring the detection of a machine or agent crash. */
  recordCrash(node: number): void {
    this.world.counters.crashes += 1;
    this.down.add(node);
    for (const crash of this.openCrashes.values()) crash.informedNodes.delete(node);
    const crash = {
      node,
      atUs: this.world.nowUs,
      suspectUs: -1,
      deadUs: -1,
      knownToAllUs: -1,
      informedNodes: new Set<number>(),
    };
    this.openCrashes.set(node, crash);
    this.crashes.push(crash);
  }

  /** Records that a node is up again after a crash or a graceful departure. */
  recordReturn(node: number): void {
    this.down.delete(node);
    this.falselyDead.delete(node);
    this.openCrashes.delete(node);
  }

  recordLeave(node: number): void {
    this.down.add(node);
  }

  recordStatusChange(by: number, node: number, status: MemberStatus): void {
    const { counters, nowUs } = this.world;
    const crash = this.openCrashes.get(node);
    if (status === 'suspect') counters.suspicions += 1;
    if (crash === undefined) return this.recordFalsePositive(node, status);
    if (status === 'suspect' && crash.suspectUs < 0) crash.suspectUs = nowUs;
    if (status !== 'dead') return;
    if (crash.deadUs < 0) crash.deadUs = nowUs;
    if (crash.suspectUs < 0) crash.suspectUs = nowUs;
    crash.informedNodes.add(by);
    if (crash.knownToAllUs < 0 && crash.informedNodes.size >= this.world.size - this.down.size)
      crash.knownToAllUs = nowUs;
  }

  list(): Detection[] {
    return this.crashes.map(({ node, atUs, suspectUs, deadUs, knownToAllUs }) => {
      const after = (us: number): number => (us < 0 ? Infinity : (us - atUs) / 1000);
      return {
        node,
        atMs: atUs / 1000,
        suspectMs: after(suspectUs),
        deadMs: after(deadUs),
        knownToAllMs: after(knownToAllUs),
      };
    });
  }

  private recordFalsePositive(node: number, status: MemberStatus): void {
    const { counters } = this.world;
    if (this.down.has(node)) return;
    if (status === 'suspect') counters.falseSuspicions += 1;
    if (status === 'alive') this.falselyDead.delete(node);
    if (status !== 'dead' || this.falselyDead.has(node)) return;
    this.falselyDead.add(node);
    counters.falseDeaths += 1;
  }
}
