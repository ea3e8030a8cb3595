// Maps key presses to state changes and effects in mosmon, the terminal load monitor. The meaning of a key
// depends on the current screen: bar chart, help, node detail or migration prompt. session.ts carries out the
// effects.
import { drawnLayout } from './frame';
import { listCapacity } from './detail';
import { handleHelpKey } from './help';
import { withNodeDetail, cursorOf, type Detail, type Prompt, type Size, type State } from './state';
import { changeView, firstShown } from './view';
import { printable } from '../../format/printable';

export type Effect =
  | { readonly kind: 'quit' | 'suspend' | 'redraw' | 'look' }
  | { readonly kind: 'interrupt'; readonly signal: 'SIGINT' | 'SIGQUIT' }
  | { readonly kind: 'move'; readonly pid: number; readonly target: string };

export interface KeyResult {
  readonly state: State;
  readonly effect?: Effect;
}

const GLOBAL_KEYS: Readonly<Partial<Record<string, Effect>>> = {
  interrupt: { kind: 'interrupt', signal: 'SIGINT' },
  'quit-signal': { kind: 'interrupt', signal: 'SIGQUIT' },
  suspend: { kind: 'suspend' },
  redraw: { kind: 'redraw' },
};
/** Longer than any node name. */
const MAX_PROMPT_LENGTH = 64;

/** Returns the new state, and an optional effect, for a key press. */
export function handleKey(before: State, key: string, size: Size): KeyResult {
  const globalEffect = Object.hasOwn(GLOBAL_KEYS, key) ? GLOBAL_KEYS[key] : undefined;
  if (globalEffect !== undefined) return { state: before, effect: globalEffect };
  const state = before.statusMessage === '' ? before : { ...before, statusMessage: '' };
  const { view, detail, prompt } = state;
  if (prompt !== undefined) return handlePromptKey(state, prompt, key);
  if (key === 'q' || key === 'Q') return { state, effect: { kind: 'quit' } };
  if (view.help) return { state: { ...state, view: handleHelpKey(view, key, size) } };
  if (key === 'h' || key === 'H' || key === '?')
    return { state: { ...state, view: { ...view, help: true, helpFirst: 0 } } };
  if (detail !== undefined) return handleDetailKey(state, detail, key, size);
  return handleBarsKey(state, key, size);
}

function handleBarsKey(state: State, key: string, size: Size): KeyResult {
  const layout = drawnLayout(state, size);
  if (key !== 'enter') return { state: { ...state, view: changeView(state.view, key, layout) } };
  const { selected } = state.view;
  return openNodeDetail(state, layout.ids.includes(selected) ? selected : layout.visible[0]?.id);
}

function openNodeDetail(state: State, nodeId: number | undefined): KeyResult {
  return nodeId === undefined
    ? { state }
    : { state: withNodeDetail(state, nodeId), effect: { kind: 'look' } };
}

function handleDetailKey(state: State, detail: Detail, key: string, size: Size): KeyResult {
  const capacity = listCapacity(size);
  const step = cursorStep(key, capacity);
  if (step !== 0) return { state: { ...state, detail: moveCursor(detail, step, capacity) } };
  if (key === 'left' || key === '[') return openAdjacentNode(state, detail, size, -1);
  if (key === 'right' || key === ']') return openAdjacentNode(state, detail, size, 1);
  if (BACK_KEYS.includes(key)) return { state: { ...state, detail: undefined } };
  return { state: key === 'm' || key === 'M' ? promptForTarget(state, detail) : state };
}

const BACK_KEYS: readonly string[] = ['escape', 'backspace', 'enter'];

// Returns the number of lines by which a key moves the cursor, or 0 if the key is not a cursor key.
function cursorStep(key: string, capacity: number): number {
  switch (key) {
    case 'up':
      return -1;
    case 'down':
      return 1;
    case 'pageup':
      return -capacity;
    case 'pagedown':
      return capacity;
    case 'home':
      return -Infinity;
    default:
      return key === 'end' ? Infinity : 0;
  }
}

function promptForTarget(state: State, detail: Detail): State {
  const process = detail.processes[cursorOf(detail)];
  return process === undefined
    ? state
    : { ...state, prompt: { pid: process.pid, comm: process.comm, text: '' } };
}

function moveCursor(detail: Detail, step: number, capacity: number): Detail {
  const count = detail.processes.length;
  const cursorIndex = Math.max(0, Math.min(cursorOf(detail) + step, count - 1));
  const first = firstShown(detail.first, cursorIndex, capacity, count);
  return { ...detail, cursorIndex, cursorPid: detail.processes[cursorIndex]?.pid ?? 0, first };
}

function openAdjacentNode(state: State, { nodeId }: Detail, size: Size, by: number): KeyResult {
  const { ids } = drawnLayout(state, size);
  const next = ids[ids.indexOf(nodeId) + by];
  return ids.includes(nodeId) ? openNodeDetail(state, next) : { state };
}

function handlePromptKey(state: State, prompt: Prompt, key: string): KeyResult {
  const typed = (text: string): KeyResult => ({ state: { ...state, prompt: { ...prompt, text } } });
  if (key === 'escape') return { state: { ...state, prompt: undefined } };
  if (key === 'backspace') return typed([...prompt.text].slice(0, -1).join(''));
  if (key === 'kill-line') return typed('');
  if (key === 'enter') return submitPrompt(state, prompt);
  const isLetter = [...key].length === 1 && printable(key) === key;
  return isLetter && prompt.text.length < MAX_PROMPT_LENGTH ? typed(prompt.text + key) : { state };
}

const TARGET_SHORTCUTS: Readonly<Record<string, string>> = { b: 'balance', best: 'balance', h: 'home' };

// Submits the migration prompt. An empty answer cancels the migration.
function submitPrompt(before: State, { pid, comm, text }: Prompt): KeyResult {
  const state = { ...before, prompt: undefined };
  const target = text.trim();
  if (target === '') return { state };
  // A node that is actually named `b` or `h` takes precedence over the shortcut.
  const isName = state.nodes.some((node) => node.name === target);
  const resolved =
    isName || !Object.hasOwn(TARGET_SHORTCUTS, target) ? target : (TARGET_SHORTCUTS[target] ?? target);
  return {
    state: { ...state, statusMessage: `migrating ${pid} (${comm}) ...` },
    effect: { kind: 'move', pid, target: resolved },
  };
}
