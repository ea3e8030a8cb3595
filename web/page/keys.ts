// The global keyboard shortcuts of krgview's page.
import type { Picked } from './stage/drag';

export interface KeyActions {
  readonly escape: () => void;
  readonly pick: (picked: Picked) => void;
  /** Handlers by key, with letters in lowercase. */
  readonly letters: Readonly<Record<string, () => void>>;
}

/** Returns whether an input field has the keyboard focus. */
export function isTyping(): boolean {
  return document.activeElement?.matches('input') === true;
}

/** Runs the action bound to the key, if any. Ignores combinations with Ctrl, Meta or Alt. */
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
