// The element of one process, or of all of one colour where they are too small to be told apart.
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

/** What a brick stands for. */
export interface Load {
  /** PID, or node and colour of a block. */
  readonly key: number | string;
  readonly node: number;
  readonly demand: number;
  /** Of a block: none. */
  readonly process?: ProcessRow;
  readonly processes: number;
  readonly color: string;
}

export class Brick {
  readonly root = element('div', 'brick');
  box: Box = { x: 0, y: 0, w: 0, h: 0 };
  /** Where it stood when it was drawn last. */
  node: number | undefined;
  load: Load;
  /** Of the drawing it was in last. */
  renderPass = 0;
  isFlying = false;
  #landing: ReturnType<typeof setTimeout> | undefined;
  #name: HTMLElement | undefined;
  #about: HTMLElement | undefined;
  readonly #rendered = new Map<string, string>();

  constructor(load: Load, isNew: boolean) {
    this.load = load;
    this.root.setAttribute('role', 'button');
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

  /** The classes that change; those for motion stay. */
  setClasses(classes: string): void {
    this.#set('look', classes, () => {
      const preserved = ['lifted', 'new', 'held'].filter((className) =>
        this.root.classList.contains(className),
      );
      this.root.className = ['brick', classes, ...preserved].join(' ');
    });
  }

  /** Texts are made where there is room for them: most bricks of a large cluster are one element. */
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

  /** Above all others while it is on its way. */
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
