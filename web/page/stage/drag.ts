// Hovering, selecting and dragging on krgview's stage (stage.ts), where each node is drawn as a machine and
// each process as a brick. Dragging a brick migrates the process; dragging a node's nameplate drains the
// node.
//
// The code uses pointer events, because HTML drag and drop does not support touch, cannot be styled, and
// reports Escape too late. The node under the pointer is computed from the layout, without DOM hit testing.
import type { DestinationsResponse } from '../../wire';
import { element } from './element';
import type { Stage } from './stage';

export interface Picked {
  readonly pid?: number | undefined;
  readonly node?: number | undefined;
  /** Toggles the process in the current selection instead of replacing the selection. */
  readonly isAdditive?: boolean;
}

export interface Drop {
  readonly pids: readonly number[];
  readonly from: number;
  readonly to: number;
  /** True if the node's nameplate was dragged, which requests a drain of the node. */
  readonly isAll: boolean;
  /** The reason why the processes cannot migrate to the target; empty if they can. */
  readonly refusal: string;
}

export interface Hover {
  readonly pid: number;
  readonly box: DOMRect;
}

export interface Listener {
  onPick(picked: Picked): void;
  onHover(hover: Hover | undefined): void;
  onFocus(pid: number): void;
  onDrop(drop: Drop): void;
  destinationsOf(pid: number): Promise<DestinationsResponse>;
}

interface DragState {
  readonly pids: readonly number[];
  readonly from: number;
  readonly isAll: boolean;
  readonly ghost: HTMLElement;
  readonly why: HTMLElement;
  reasons: DestinationsResponse;
  over: number | undefined;
}

const DRAG_THRESHOLD_PX = 5;
const CLICK_PX = 8;

/** Translates pointer and arrow-key events on the stage into calls of the listener. */
export class DragController {
  #dragged: DragState | undefined;
  #hovered: number | undefined;

  constructor(
    private readonly stage: Stage,
    private readonly listener: Listener,
  ) {
    const { container } = stage;
    container.addEventListener('pointerdown', (event) => this.#press(event));
    container.addEventListener('pointermove', (event) => this.#hover(event));
    container.addEventListener('pointerleave', () => this.#hover(undefined));
    container.addEventListener('keydown', (event) => this.#key(event));
    container.addEventListener('focusin', ({ target }) => {
      const pid = pidOf(brickOf(target));
      if (pid !== undefined) listener.onFocus(pid);
    });
  }

  #hover(event: PointerEvent | undefined): void {
    if (this.#dragged !== undefined) return;
    const brick = brickOf(event?.target);
    const pid = pidOf(brick);
    if (pid === this.#hovered) return;
    this.#hovered = pid;
    this.listener.onHover(
      pid === undefined || brick === null ? undefined : { pid, box: brick.getBoundingClientRect() },
    );
  }

  #key(event: KeyboardEvent): void {
    if (!event.key.startsWith('Arrow')) return;
    event.preventDefault();
    this.stage.neighbor(event.target as Element, event.key)?.focus();
  }

  #press(event: PointerEvent): void {
    if (event.button !== 0) return;
    const brick = brickOf(event.target);
    const pid = pidOf(brick);
    const node = this.stage.nodeAt(...this.#pointOf(event));
    const isTitle = brick === null && (event.target as Element).closest('.plate') !== null;
    const canDrag = event.pointerType !== 'touch' && (pid !== undefined || isTitle);
    const distanceTo = (next: PointerEvent): number =>
      Math.hypot(next.clientX - event.clientX, next.clientY - event.clientY);
    const over = new AbortController();
    const { signal } = over;
    const move = (next: PointerEvent): void => {
      if (this.#dragged === undefined) {
        if (
          !canDrag ||
          node === undefined ||
          this.stage.view?.isHistory === true ||
          distanceTo(next) < DRAG_THRESHOLD_PX
        )
          return;
        this.#startDrag(pid, node, brick);
      }
      this.#drag(next);
    };
    const end = (next?: PointerEvent): void => {
      over.abort();
      if (this.#dragged !== undefined) this.#drop(next !== undefined);
      else if (next !== undefined && distanceTo(next) < CLICK_PX)
        this.listener.onPick({
          pid,
          node: pid === undefined ? node : undefined,
          isAdditive: next.shiftKey || next.ctrlKey || next.metaKey,
        });
    };
    addEventListener('pointermove', move, { signal });
    addEventListener('pointerup', end, { signal });
    addEventListener('pointercancel', () => end(), { signal });
    addEventListener('keydown', ({ key }) => (key === 'Escape' ? end() : undefined), { signal });
    if (event.pointerType !== 'touch') event.preventDefault();
  }

  #startDrag(pid: number | undefined, from: number, brick: HTMLElement | null): void {
    const { stage, listener } = this;
    const picked = stage.view?.picked ?? new Set<number>();
    const pids = pid === undefined ? [] : picked.has(pid) ? [...picked] : [pid];
    const ghost = element('div', `ghost ${brick?.className ?? ''}`);
    const why = element('span', 'why');
    ghost.append(element('b', '', this.#titleOf(pids, from)), why);
    document.body.append(ghost);
    const reasons = { cantmove: '', reasons: {} };
    this.#dragged = { pids, from, isAll: pid === undefined, ghost, why, over: undefined, reasons };
    listener.onHover(undefined);
    stage.container.classList.add('dragging');
    for (const selectedPid of pids) stage.bricks.get(selectedPid)?.root.classList.add('held');
    void this.#fetchDestinations(this.#dragged, pid);
  }

  // Queries which nodes would refuse the dragged process, and grays those nodes out before the drop.
  async #fetchDestinations(dragged: DragState, pid: number | undefined): Promise<void> {
    const { stage, listener } = this;
    if (pid !== undefined) dragged.reasons = await listener.destinationsOf(pid);
    if (this.#dragged !== dragged) return;
    const { from } = dragged;
    for (const [id, machine] of stage.machines)
      machine.refuse(id === from ? undefined : this.#refusalOf(id) || undefined);
    if (stage.view !== undefined) stage.show(stage.view);
    this.#updateDropHint();
  }

  #titleOf(pids: readonly number[], from: number): string {
    if (pids.length > 1) return `${pids.length} processes`;
    const process = this.stage.bricks.get(pids[0] ?? 0)?.load.process;
    return process?.comm ?? `all processes on ${this.stage.view?.name(from) ?? ''}`;
  }

  #refusalOf(id: number): string {
    const { cantmove = '', reasons = {} } = this.#dragged?.reasons ?? {};
    return cantmove !== '' ? cantmove : (reasons[id] ?? '');
  }

  #drag(event: PointerEvent): void {
    const dragged = this.#dragged;
    if (dragged === undefined) return;
    dragged.ghost.style.transform = `translate(${event.clientX + 10}px,${event.clientY + 8}px)`;
    const id = this.stage.nodeAt(...this.#pointOf(event));
    if (id === dragged.over) return;
    if (dragged.over !== undefined) this.stage.machines.get(dragged.over)?.setDropTarget(false);
    dragged.over = id;
    this.#updateDropHint();
  }

  // Shows the effect of a drop at the current position, or the reason why the node would refuse.
  #updateDropHint(): void {
    if (this.#dragged === undefined) return;
    const { over, from, ghost, why } = this.#dragged;
    const target = over === from ? undefined : over;
    const refusal = target === undefined ? '' : this.#refusalOf(target);
    why.textContent = refusal === '' && target !== undefined ? this.#dropLabel(target) : refusal;
    ghost.classList.toggle('no', refusal !== '');
    if (target !== undefined) this.stage.machines.get(target)?.setDropTarget(refusal === '');
  }

  #dropLabel(target: number): string {
    const { isAll = false, from = 0 } = this.#dragged ?? {};
    const name = (id: number): string => this.stage.view?.name(id) ?? '';
    return isAll ? `drain ${name(from)}` : `to ${name(target)}`;
  }

  #drop(isCommitted: boolean): void {
    if (this.#dragged === undefined) return;
    const { pids, from, isAll, ghost, over } = this.#dragged;
    const refusal = over === undefined ? '' : this.#refusalOf(over);
    this.#dragged = undefined;
    ghost.remove();
    const { stage } = this;
    stage.container.classList.remove('dragging');
    for (const machine of stage.machines.values()) {
      machine.refuse(undefined);
      machine.setDropTarget(false);
    }
    for (const pid of pids) stage.bricks.get(pid)?.root.classList.remove('held');
    if (stage.view !== undefined) stage.show(stage.view);
    if (isCommitted && over !== undefined && over !== from)
      this.listener.onDrop({ pids, from, to: over, isAll, refusal });
  }

  #pointOf({ clientX, clientY }: PointerEvent): [number, number] {
    const { left, top } = this.stage.layer.getBoundingClientRect();
    return [clientX - left, clientY - top];
  }
}

function brickOf(target: EventTarget | null | undefined): HTMLElement | null {
  return target instanceof Element ? target.closest<HTMLElement>('.brick') : null;
}

function pidOf(brick: HTMLElement | null): number | undefined {
  const pid = Number(brick?.dataset['pid'] ?? 0);
  return pid === 0 ? undefined : pid;
}
