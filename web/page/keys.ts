// What keys do, wherever one is on the page.
import type { Picked } from './stage/drag';

export interface KeyActions {
  readonly escape: () => void;
  readonly pick: (picked: Picked) => void;
  /** By letter, in lower case. */
  readonly letters: Readonly<Record<string, () => void>>;
}

/** Whether what is typed now goes into a field. */
export function isTyping(): boolean {
  return document.activeElement?.matches('input') === true;
}

/** Does what a key stands for, if anything. */
export function handleKey(event: KeyboardEvent, actions: KeyActions): void {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const handler = handlerFor(event, actions);
  if (handler === undefined) return;
  event.preventDefault();
  handler();
}

function handlerFor({ key, target }: KeyboardEvent, actions: KeyActions): (() => void) | undefined {
  const { escape, pick, letters } = actions;
  if (key === 'Escape') return escape;
  if (isTyping()) return undefined;
  const { pid, node } = target instanceof HTMLElement ? target.dataset : {};
  const isPicked = key === 'Enter' || key === ' ';
  if (isPicked && pid !== undefined) return () => pick({ pid: Number(pid), isAdditive: key === ' ' });
  if (isPicked && node !== undefined) return () => pick({ node: Number(node) });
  return letters[key.toLowerCase()];
}
