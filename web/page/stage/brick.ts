// A brick is the DOM element that represents one process on krgview's stage, the drawing of the nodes
// (stage.ts). A process has the color of its home node. When bricks would be too small to tell apart, one
// brick, called a block, represents all processes of one color on a node.
import type { ProcessRow } from '../../wire';
import { element } from './element';

const FLIGHT_MS = 750;
const APPEAR_MS = 400;

export interface Box {
  readonly x: number;
  readonly y: number;
  readonly w: number;
  readonly h: number;
}

/** The process, or the block of processes, that a brick represents. */
export interface Load {
  /** The PID, or for a block the node ID and the color. */
  readonly key: number | string;
  readonly node: number;
  readonly demand: number;
  /** Undefined for a block. */
  readonly process?: ProcessRow;
  readonly processes: number;
  readonly color: string;
}

/** Wraps a brick's element, and writes to the DOM only when a value has changed. */
export class Brick {
  readonly root = element('div', 'brick');
  box: Box = { x: 0, y: 0, w: 0, h: 0 };
  /** The node on which the brick was last drawn. */
  node: number | undefined;
  load: Load;
  /**
   * The last render pass that drew the brick. The stage removes bricks that the current pass did not draw.
   */
  renderPass = 0;
  isFlying = false;
  #landing: ReturnType<typeof setTimeout> | undefined;
  #name: HTMLElement | undefined;
  #about: HTMLElement | undefined;
  readonly #rendered = new Map<string, string>();

  constructor(load: Load, isNew: boolean) {
    this.load = load;
    this.root.setAttribute('role', 'button');
    this.root.setAttribute('aria-describedby', 'migration-hint');
    this.root.setAttribute('aria-keyshortcuts', 'M');
    this.root.tabIndex = -1;
    if (load.process !== undefined) this.root.dataset['pid'] = String(load.process.pid);
    if (!isNew) return;
    this.root.classList.add('new');
    setTimeout(() => this.root.classList.remove('new'), APPEAR_MS);
  }

  put(box: Box): void {
    const { style } = this.root;
    const { x, y, w, h } = this.box;
    if (x !== box.x || y !== box.y)
      style.transform = `translate(${box.x.toFixed(1)}px,${box.y.toFixed(1)}px)`;
    if (w !== box.w) style.width = `${box.w.toFixed(1)}px`;
    if (h !== box.h) style.height = `${box.h.toFixed(1)}px`;
    this.box = box;
  }

  /** Sets the state and color classes, and preserves the classes for animation and dragging. */
  setClasses(classes: string): void {
    this.#set('look', classes, () => {
      const preserved = ['lifted', 'new', 'held'].filter((className) =>
        this.root.classList.contains(className),
      );
      this.root.className = ['brick', classes, ...preserved].join(' ');
    });
  }

  /**
   * Sets the brick's two texts. The text elements are created on first use, because most bricks in a large
   * cluster are too small for text and then need only one DOM element.
   */
  setText(name: string, about: string): void {
    if (this.#name === undefined || this.#about === undefined) {
      if (name === '') return;
      this.#name = this.root.appendChild(element('b', ''));
      this.#about = this.root.appendChild(element('span', ''));
    }
    const [first, second] = [this.#name, this.#about];
    this.#set('name', name, () => (first.textContent = name));
    this.#set('about', about, () => (second.textContent = about));
  }

  label(label: string, isFocus: boolean): void {
    this.#set('label', label, () => this.root.setAttribute('aria-label', label));
    this.#set('focus', String(isFocus), () => (this.root.tabIndex = isFocus ? 0 : -1));
  }

  /** Raises the brick above the other bricks during its migration animation, and then calls `land`. */
  fly(land: () => void): void {
    if (!this.isFlying) this.root.classList.add('lifted');
    else clearTimeout(this.#landing);
    this.isFlying = true;
    this.#landing = setTimeout(() => {
      this.isFlying = false;
      this.root.classList.remove('lifted');
      land();
    }, FLIGHT_MS + 100);
  }

  #set(key: string, value: string, update: () => void): void {
    if (this.#rendered.get(key) === value) return;
    this.#rendered.set(key, value);
    update();
  }
}
