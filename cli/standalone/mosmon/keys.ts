// Turns what a terminal sends into names of keys.

// The normal and the application mode of the cursor keys, and what xterm, rxvt and the Linux console send for
// the others.
const SEQUENCES: Readonly<Record<string, string>> = {
  '[A': 'up',
  OA: 'up',
  '[B': 'down',
  OB: 'down',
  '[C': 'right',
  OC: 'right',
  '[D': 'left',
  OD: 'left',
  '[5~': 'pageup',
  '[6~': 'pagedown',
  '[H': 'home',
  OH: 'home',
  '[1~': 'home',
  '[7~': 'home',
  '[F': 'end',
  OF: 'end',
  '[4~': 'end',
  '[8~': 'end',
  OM: 'enter',
};
const CONTROLS: Readonly<Record<string, string>> = {
  '\x03': 'interrupt',
  '\x1c': 'quit-signal',
  '\x1a': 'suspend',
  '\x0c': 'redraw',
  '\r': 'enter',
  '\n': 'enter',
  '\x7f': 'backspace',
  '\b': 'backspace',
  '\x15': 'kill-line',
};
const UNFINISHED = /\x1b(?:\[[\d;?]*|O)?$/;
const PARTS = /\x1b(?:\[[\d;?]*[@-~]|O[@-~])?|[\s\S]/gu;

/** Reads keys from pieces of input, in which a slow line may have cut a sequence in two. */
export class KeyReader {
  private pending = '';

  /**
   * The keys of this piece: characters as they are, `enter`, `escape`, `up` and the like; a sequence nobody
   * knows is a key nobody knows. What may be the beginning of a sequence waits for the rest: see `flush`.
   */
  feed(input: string): string[] {
    const text = this.pending + input;
    this.pending = UNFINISHED.exec(text)?.[0] ?? '';
    return (text.slice(0, text.length - this.pending.length).match(PARTS) ?? []).map(nameOf);
  }

  /** Whether something waits for its rest. */
  get hasPending(): boolean {
    return this.pending !== '';
  }

  /** The rest did not come: it was the key Escape, and whatever was typed behind it. */
  flush(): string[] {
    const keys = [...this.pending].map((character) => (character === '\x1b' ? 'escape' : character));
    this.pending = '';
    return keys;
  }
}

function nameOf(part: string): string {
  if (part === '\x1b') return 'escape';
  if (part.startsWith('\x1b')) return SEQUENCES[part.slice(1)] ?? part;
  return CONTROLS[part] ?? part;
}
