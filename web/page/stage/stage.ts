// The stage is the main drawing of krgview's page. Each node appears as a machine with one seat (a slot) per
// CPU, and each active process as a brick whose width shows the CPU demand.
//
// All bricks share one layer and one coordinate system, so a migrating process keeps its element and only
// gets a new CSS translation. The stage updates the DOM directly, without Preact, because most elements do
// not change between updates.
import type { NodeRow, ProcessRow } from '../../wire';
import { MIN_BUSY_DEMAND, sum } from '../model/cluster';
import { Brick, type Box, type Load } from './brick';
import { element, prefersReducedMotion } from './element';
import {
  grid,
  neededHeight,
  plateHeight,
  seats,
  stack,
  unitWidth,
  type Grid,
  type Seat,
  type Size,
} from './layout';
import { Machine } from './machine';
import { Hysteresis } from './hysteresis';
import { drawTrail, type Trail } from './trail';

/** The data that the stage draws. */
export interface View {
  readonly nodes: readonly NodeRow[];
  readonly processes: readonly ProcessRow[];
  readonly picked: ReadonlySet<number>;
  /** Selects the processes that are not dimmed. If undefined, the filter dims no process. */
  readonly filter: ((process: ProcessRow) => boolean) | undefined;
  /** The PID of the only brick that the Tab key reaches. */
  readonly focus: number | undefined;
  readonly isHistory: boolean;
  readonly name: (node: number) => string;
  readonly color: (home: number) => string;
}

// The maximum number of trails (lines that trace a migration) per update, by machine size. Between small
// machines, trails would only be clutter.
const MAX_TRAILS: Readonly<Record<Size, number>> = { xl: 12, l: 12, m: 8, s: 0, xs: 0 };
/**
 * The maximum number of concurrent migration animations, each of which needs its own compositing layer.
 * Further bricks jump to their new node.
 */
const MAX_FLIGHTS = 16;
/** Above this number of bricks, only the bricks that change nodes are animated. */
const MANY_BRICKS = 150;

/** Draws the machines and bricks into a container element, and redraws them when the container is resized. */
export class Stage {
  readonly layer = element('div', 'layer');
  readonly machines = new Map<number, Machine>();
  readonly bricks = new Map<number | string, Brick>();
  readonly spots = new Map<number, { readonly x: number; readonly y: number }>();
  grid: Grid | undefined;
  view: View | undefined;
  readonly #floor = element('div', 'floor');
  #bounds = { width: 0, height: 0 };
  #isFresh = true;
  #renderPass = 0;
  #flying = 0;
  readonly #arrivals = new Map<number, { readonly node: number; readonly at: number }>();
  readonly #seat = new Hysteresis<Seat & { readonly key: string }>(
    (next, shown) => next.key !== shown.key || next.h < shown.h,
    (next, shown) => next.h === shown.h && next.columns === shown.columns,
  );
  readonly #height = new Hysteresis<number>(
    (next, shown) => next > shown,
    (next, shown) => next === shown,
  );

  constructor(readonly container: HTMLElement) {
    this.layer.append(this.#floor);
    container.append(this.layer);
    // Cache the container's size. Reading the size while drawing would force a reflow of the whole page in
    // the middle of an update.
    new ResizeObserver(([entry]) => {
      if (entry === undefined) return;
      this.#bounds = entry.contentRect;
      this.#isFresh = true;
      if (this.view !== undefined) this.show(this.view);
    }).observe(container);
  }

  show(view: View): void {
    this.view = view;
    const { nodes } = view;
    if (this.#bounds.width === 0 || nodes.length === 0) return;
    const busy = this.#byNode(view.processes);
    const remoteProcesses = view.processes.filter((process) => process.home !== process.node);
    const loads = new Map([...busy].map(([id, list]) => [id, sum(list.map(({ demand }) => demand))]));
    const { grid: machineGrid, seat } = this.#measure(nodes, loads);
    this.grid = machineGrid;
    this.container.dataset['size'] = machineGrid.size;
    this.layer.style.height = `${machineGrid.height}px`;
    this.spots.clear();
    nodes.forEach((node, index) => {
      const x = Math.round(
        machineGrid.left + (index % machineGrid.columns) * (machineGrid.w + machineGrid.gap),
      );
      const y = Math.round(
        machineGrid.top + Math.floor(index / machineGrid.columns) * (machineGrid.h + machineGrid.gap),
      );
      this.spots.set(node.id, { x, y });
      const facts = {
        load: loads.get(node.id) ?? 0,
        activeCount: busy.get(node.id)?.length ?? 0,
        guests: remoteProcesses.filter((process) => process.node === node.id).length,
        remoteCount: remoteProcesses.filter(({ home }) => home === node.id).length,
      };
      const machine = this.#machine(node.id);
      machine.draw(node, { x, y }, machineGrid, seat, facts);
      machine.plate.tabIndex = index === 0 ? 0 : -1; // the arrow keys reach the other nameplates
    });
    for (const [id, machine] of this.machines)
      if (!this.spots.has(id)) {
        machine.root.remove();
        this.machines.delete(id);
      }
    this.#drawBricks(busy, machineGrid, seat, view);
    this.#isFresh = false;
  }

  /** Returns the ID of the node at a point, given in pixels relative to `layer`. */
  nodeAt(x: number, y: number): number | undefined {
    if (this.grid === undefined) return undefined;
    const { gap, w, h } = this.grid;
    for (const [id, spot] of this.spots) {
      const [left, top] = [x - spot.x + gap / 2, y - spot.y + gap / 2];
      if (left >= 0 && left < w + gap && top >= 0 && top < h + gap) return id;
    }
    return undefined;
  }

  /** Returns the nearest brick or nameplate in the direction of an arrow key. */
  neighbor(focused: Element | null, key: string): HTMLElement | undefined {
    const [dx, dy] = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1] }[key] ?? [0, 1];
    const middle = ({ x, y, w, h }: Box): [number, number] => [x + w / 2, y + h / 2];
    const distance = ([x, y]: [number, number], [fromX, fromY]: [number, number]): number => {
      const along = (x - fromX) * (dx ?? 0) + (y - fromY) * (dy ?? 0);
      const aside = Math.abs((x - fromX) * (dy ?? 0)) + Math.abs((y - fromY) * (dx ?? 0));
      return along <= 1 ? Infinity : along + 2.5 * aside;
    };
    const all = [
      ...[...this.bricks.values()].flatMap(({ root, box, load }) =>
        load.process === undefined ? [] : [{ root, at: middle(box) }],
      ),
      ...[...this.spots].flatMap(([id, spot]) => this.#plateAt(id, spot)),
    ];
    const from = all.find(({ root }) => root === focused);
    if (from === undefined) return all[0]?.root;
    const best = all
      .map(({ root, at }) => ({ root, distance: distance(at, from.at) }))
      .sort((a, b) => a.distance - b.distance)[0];
    return best === undefined || best.distance === Infinity ? undefined : best.root;
  }

  #plateAt(
    id: number,
    { x, y }: { readonly x: number; readonly y: number },
  ): { root: HTMLElement; at: [number, number] }[] {
    const { machines, grid: machineGrid } = this;
    const machine = machines.get(id);
    if (machine === undefined || machineGrid === undefined) return [];
    return [
      {
        root: machine.plate,
        at: [x + machineGrid.w / 2, y + machineGrid.h - plateHeight(machineGrid.size) / 2],
      },
    ];
  }

  #measure(nodes: readonly NodeRow[], loads: ReadonlyMap<number, number>): { grid: Grid; seat: Seat } {
    const { width, height } = this.#bounds;
    const nowMs = performance.now();
    const machineGrid = grid(nodes.length, width, height, matchMedia('(pointer: coarse)').matches);
    const key = `${machineGrid.w} ${machineGrid.h} ${machineGrid.size}`;
    const seat = this.#seat.next({ ...seats(machineGrid, nodes, loads), key }, nowMs, this.#isFresh);
    if (machineGrid.rows > 1) return { grid: machineGrid, seat };
    const needed = this.#height.next(
      neededHeight(machineGrid.size, seat, nodes, loads),
      nowMs,
      this.#isFresh,
    );
    const h = Math.min(machineGrid.h, needed);
    return { grid: { ...machineGrid, h, top: Math.max(0, Math.round((height - h) * 0.55)) }, seat };
  }

  // Groups the active processes by node, in order of arrival on the node, so that bricks keep their positions
  // while nothing changes.
  #byNode(processes: readonly ProcessRow[]): Map<number, ProcessRow[]> {
    const byNode = new Map<number, ProcessRow[]>();
    const arrivals = this.#arrivals;
    if (arrivals.size > 20_000) arrivals.clear();
    for (const process of processes) {
      if (process.demand < MIN_BUSY_DEMAND) continue;
      const list = byNode.get(process.node);
      if (list === undefined) byNode.set(process.node, [process]);
      else list.push(process);
      if (arrivals.get(process.pid)?.node === process.node) continue;
      arrivals.delete(process.pid);
      arrivals.set(process.pid, { node: process.node, at: (this.#renderPass += 1) });
    }
    const at = ({ pid }: ProcessRow): number => arrivals.get(pid)?.at ?? 0;
    for (const list of byNode.values()) list.sort((a, b) => at(a) - at(b));
    return byNode;
  }

  #machine(id: number): Machine {
    const existing = this.machines.get(id);
    if (existing !== undefined) return existing;
    const machine = new Machine();
    this.#floor.append(machine.root);
    this.machines.set(id, machine);
    return machine;
  }

  #drawBricks(busy: ReadonlyMap<number, ProcessRow[]>, machineGrid: Grid, seat: Seat, view: View): void {
    const renderPass = (this.#renderPass += 1);
    const trails: Trail[] = [];
    for (const [id, machine] of this.machines) {
      const processes = busy.get(id) ?? [];
      const loads = processes.map((process) => loadOf(process, view));
      const { boxes, isAbove } = seat.isMerged
        ? piled(merged(loads), machineGrid, seat)
        : seated(loads, machineGrid, seat, view.nodes.find((node) => node.id === id)?.cpus ?? 1);
      const spot = this.spots.get(id) ?? { x: 0, y: 0 };
      for (const { load, box } of boxes)
        this.#drawBrick(
          load,
          { ...box, x: box.x + spot.x, y: box.y + spot.y },
          renderPass,
          trails,
          machine.isFaint,
        );
      machine.showRim(isAbove);
    }
    this.container.classList.toggle('many', this.bricks.size > MANY_BRICKS);
    this.#removeUndrawnBricks(renderPass);
    if (!prefersReducedMotion())
      for (const trail of trails.slice(0, MAX_TRAILS[machineGrid.size])) drawTrail(this.layer, trail);
  }

  #removeUndrawnBricks(renderPass: number): void {
    for (const [key, brick] of this.bricks) {
      if (brick.renderPass === renderPass) continue;
      // Otherwise the focus would leave the stage with the brick, and the arrow keys would stop working.
      if (brick.root === document.activeElement) this.machines.get(brick.load.node)?.plate.focus();
      brick.root.remove();
      this.bricks.delete(key);
    }
  }

  #drawBrick(load: Load, box: Box, renderPass: number, trails: Trail[], isFaint: boolean): void {
    const { view } = this;
    if (view === undefined) return;
    const brick = this.#brick(load);
    const isElsewhere = brick.node !== undefined && brick.node !== load.node;
    if (isElsewhere && !this.#isFresh && !view.isHistory && this.#flying < MAX_FLIGHTS) {
      trails.push({ from: middleOf(brick.box), to: middleOf(box), color: load.color });
      if (!brick.isFlying) this.#flying += 1;
      brick.fly(() => (this.#flying -= 1));
    }
    Object.assign(brick, { load, renderPass, node: load.node });
    brick.put(box);
    renderBrick(brick, load, isFaint, view);
  }

  #brick(load: Load): Brick {
    const existing = this.bricks.get(load.key);
    if (existing !== undefined) return existing;
    const brick = new Brick(load, !this.#isFresh && this.bricks.size < MANY_BRICKS);
    this.bricks.set(load.key, brick);
    this.layer.append(brick.root);
    return brick;
  }
}

/** The bricks of one machine, with positions relative to the machine's top left corner. */
interface Arranged {
  readonly boxes: readonly { readonly load: Load; readonly box: Box }[];
  /** True if some bricks exceed the node's capacity and lie above the seats. */
  readonly isAbove: boolean;
}

function seated(loads: readonly Load[], { h, size }: Grid, seat: Seat, cpus: number): Arranged {
  const floor = h - plateHeight(size);
  const full = Math.ceil(cpus / seat.columns);
  const positions = stack(
    loads.map(({ demand }) => demand),
    seat.columns,
  );
  const unit = unitWidth(seat);
  const maxRows = Math.floor(floor / seat.h) + 1;
  const boxes = loads.flatMap((load, index) => {
    const at = positions[index];
    if (at === undefined || at.row >= maxRows) return [];
    const lift = at.row >= full ? seat.over : 0;
    const box = {
      x: at.from * unit,
      y: floor - (at.row + at.rowSpan) * seat.h + seat.gap - lift,
      w: at.units * unit - seat.gap,
      h: at.rowSpan * seat.h - seat.gap,
    };
    return [{ load, box }];
  });
  return { boxes, isAbove: positions.some(({ row, rowSpan }) => row + rowSpan > full) };
}

function piled(loads: readonly Load[], { h, size }: Grid, seat: Seat): Arranged {
  const floor = h - plateHeight(size);
  let pile = 0;
  const boxes = loads.flatMap((load) => {
    const high = Math.min((load.demand / seat.columns) * seat.h, floor - pile);
    if (high < 0.5) return [];
    pile += high;
    return [{ load, box: { x: 0, y: floor - pile, w: seat.columns * seat.w - seat.gap, h: high } }];
  });
  return { boxes, isAbove: false };
}

// Merges bricks that are too small to see individually into one block per color.
function merged(loads: readonly Load[]): Load[] {
  const blocks = new Map<string, Load>();
  for (const { color, node, demand } of loads) {
    const before = blocks.get(color) ?? { demand: 0, processes: 0 };
    blocks.set(color, {
      ...{ key: `${node} ${color}`, node, color },
      demand: before.demand + demand,
      processes: before.processes + 1,
    });
  }
  return [...blocks.values()].sort((a, b) => (a.color < b.color ? -1 : 1));
}

function renderBrick(brick: Brick, { color, process, processes }: Load, isFaint: boolean, view: View): void {
  if (process === undefined) {
    brick.setClasses(isFaint ? `${color} dim` : color);
    return brick.label(`${processes} processes`, false);
  }
  const { pid, comm, node, isMigrating } = process;
  const flags = {
    picked: view.picked.has(pid),
    dim: isFaint || view.filter?.(process) === false,
    frozen: isMigrating,
  };
  const classes = Object.entries(flags).flatMap(([className, isSet]) => (isSet ? [className] : []));
  brick.setClasses([color, ...classes].join(' '));
  const hasText = brick.box.w >= 40 && brick.box.h >= 12;
  brick.setText(hasText ? comm : '', hasText ? subtitleOf(process, brick.box.w, view) : '');
  return brick.label(`${comm} ${pid} on ${view.name(node)}`, pid === view.focus);
}

function loadOf(process: ProcessRow, view: View): Load {
  const { pid, node, demand, home } = process;
  return { key: pid, node, demand, process, processes: 1, color: view.color(home) };
}

function subtitleOf({ pid, home, node }: ProcessRow, width: number, view: View): string {
  if (width < 118) return '';
  return home !== node && width >= 190 ? `from ${view.name(home)} · ${pid}` : String(pid);
}

function middleOf({ x, y, w, h }: Box): readonly [number, number] {
  return [x + w / 2, y + h / 2];
}
