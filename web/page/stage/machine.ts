// The DOM elements of one node on krgview's stage, the drawing of the cluster (stage.ts): a rack with one
// seat (a slot) per CPU, and a nameplate with the node's name and metrics. Processes are drawn as "bricks"
// that fill the seats. An element is updated only when its value has changed.
import type { NodeRow } from '../../wire';
import { healthOf, isReachable } from '../model/cluster';
import { pluralize } from '../model/format';
import { plateHeight, type Grid, type Seat } from './layout';
import { element } from './element';

export interface MachineStats {
  /** The total CPU demand of the node's active processes, in CPUs. */
  readonly load: number;
  readonly activeCount: number;
  /** The number of processes that run on this node but started on another node. */
  readonly guests: number;
  /** The number of processes that started on this node but run on another node. */
  readonly remoteCount: number;
}

export class Machine {
  readonly root = element('div', 'machine');
  readonly #rack = element('div', 'rack');
  readonly #rim = element('div', 'rim');
  readonly plate = element('button', 'plate');
  readonly #name = element('b', 'name');
  readonly #state = element('span', 'state');
  readonly #load = element('span', 'load');
  readonly #memory = element('span', 'memory');
  readonly #fill = element('i', '');
  readonly #more = element('span', 'more');
  readonly #rendered = new Map<string, string>();
  #classes = '';
  /** The reason why this node would refuse the dragged process; undefined if there is none. */
  #refusal: string | undefined;

  constructor() {
    const top = element('span', 'top');
    top.append(this.#name, this.#state, this.#load);
    this.#memory.append(this.#fill);
    this.plate.append(top, this.#memory, this.#more);
    this.root.setAttribute('role', 'group');
    this.root.append(this.#rack, this.#rim, this.plate);
  }

  /**
   * Whether the node's bricks are dimmed: the node is down, not responding, or refuses the dragged process.
   */
  get isFaint(): boolean {
    return this.#refusal !== undefined || /gone|suspect/.test(this.#classes);
  }

  draw(node: NodeRow, at: { x: number; y: number }, grid: Grid, seat: Seat, stats: MachineStats): void {
    this.#place(at, grid, seat, node.cpus);
    const health = healthOf(node);
    const isLarge = grid.size === 'l' || grid.size === 'xl';
    const isOverloaded = stats.load > node.cpus * 1.05;
    this.#set('look', `machine ${health.className}${isOverloaded ? ' over' : ''}`, (classes) => {
      this.#classes = classes;
      this.#applyClasses();
    });
    this.#set('name', node.name, (name) => (this.#name.textContent = name));
    this.#set('node', String(node.id), (id) => (this.plate.dataset['node'] = id));
    this.#set('state', health.label, (stateLabel) => (this.#state.textContent = stateLabel));
    this.#set('load', isReachable(node) ? loadText(node, stats, isLarge) : '', (text) => {
      this.#load.textContent = text;
    });
    this.#set('memory', (node.memUsed / Math.max(1, node.memTotal)).toFixed(2), (share) => {
      this.#fill.style.transform = `scaleX(${share})`;
      this.#memory.classList.toggle('short', Number(share) > 0.92);
    });
    if (isLarge)
      this.#set('more', this.#refusal ?? detailsText(node, stats), (text) => (this.#more.textContent = text));
    const label = `${node.name}, ${health.label || 'online'}, ${stats.activeCount} active on ${pluralize(node.cpus, 'CPU')}`;
    this.#set('label', label, () => {
      this.root.setAttribute('aria-label', label);
      this.plate.title = isLarge ? '' : label;
    });
  }

  /** Shows or hides the capacity line above the seats, which appears when some bricks have no seat. */
  showRim(isAbove: boolean): void {
    this.#set('above', String(isAbove), () => this.#rim.classList.toggle('above', isAbove));
  }

  /** Grays the node out during a drag and shows the reason. Pass undefined to clear the refusal. */
  refuse(refusal: string | undefined): void {
    this.#refusal = refusal;
    if (refusal !== undefined) this.#set('more', refusal, (text) => (this.#more.textContent = text));
    this.#applyClasses();
  }

  setDropTarget(isTarget: boolean): void {
    this.root.classList.toggle('target', isTarget);
  }

  #applyClasses(): void {
    const aimed = this.root.classList.contains('target') ? ['target'] : [];
    const refused = this.#refusal === undefined ? [] : ['cannot'];
    this.root.className = [this.#classes, ...refused, ...aimed].join(' ');
  }

  #place({ x, y }: { x: number; y: number }, { w, h, size }: Grid, seat: Seat, cpus: number): void {
    this.#set('at', `${x} ${y} ${w} ${h}`, () =>
      Object.assign(this.root.style, {
        transform: `translate(${x}px,${y}px)`,
        width: `${w}px`,
        height: `${h}px`,
      }),
    );
    this.#set('rack', `${w} ${seat.w} ${seat.h} ${seat.columns} ${cpus} ${size}`, () => {
      const full = Math.floor(cpus / seat.columns);
      const rest = cpus % seat.columns;
      const high = (full + (rest > 0 ? 1 : 0)) * seat.h;
      const floor = plateHeight(size);
      const corner = `${rest * seat.w}px`;
      Object.assign(this.#rack.style, {
        bottom: `${floor}px`,
        width: `${(full > 0 ? seat.columns : rest) * seat.w}px`,
        height: `${high}px`,
        backgroundImage: seatPattern(seat),
        backgroundSize: `${seat.w}px ${seat.h}px`,
        clipPath:
          rest > 0 && full > 0
            ? `polygon(0 0, ${corner} 0, ${corner} ${seat.h}px, 100% ${seat.h}px, 100% 100%, 0 100%)`
            : '',
      });
      const rim = floor + high + Math.floor(seat.over / 2) - 1;
      Object.assign(this.#rim.style, { bottom: `${rim}px`, width: `${w}px` });
    });
  }

  #set(key: string, value: string, update: (value: string) => void): void {
    if (this.#rendered.get(key) === value) return;
    this.#rendered.set(key, value);
    update(value);
  }
}

function loadText({ cpus }: NodeRow, { load }: MachineStats, isLarge: boolean): string {
  return isLarge ? `${load.toFixed(1)} / ${cpus}` : load.toFixed(load >= 10 ? 0 : 1);
}

function detailsText(
  { memUsed, memTotal, idle, queued }: NodeRow,
  { guests, remoteCount }: MachineStats,
): string {
  const gib = (mib: number): string => (mib / 1024).toFixed(mib < 10_240 ? 1 : 0);
  return [
    memTotal > 0 ? `${gib(memUsed)} of ${gib(memTotal)} GB` : '',
    guests > 0 ? pluralize(guests, 'guest') : '',
    remoteCount > 0 ? `${remoteCount} remote` : '',
    queued > 0 ? `${queued} queued` : '',
    idle > queued ? `${idle - queued} idle` : '', // a queued job is an idle process
  ]
    .filter((part) => part !== '')
    .join('  ·  ');
}

const patterns = new Map<string, string>();

function seatPattern({ w, h, gap }: Seat): string {
  const key = `${w} ${h} ${gap}`;
  const cached = patterns.get(key);
  if (cached !== undefined) return cached;
  const round = h >= 12 ? 4 : h >= 7 ? 2 : 0;
  const seat = `<rect y="${gap}" width="${w - gap}" height="${h - gap}" rx="${round}" fill="#8492ab" fill-opacity=".15"/>`;
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="${w}" height="${h}">${seat}</svg>`;
  const pattern = `url("data:image/svg+xml,${encodeURIComponent(svg)}")`;
  patterns.set(key, pattern);
  return pattern;
}
