// Decodes raw terminal input, including escape sequences, into key names for mosmon, the terminal load
// monitor.

// Escape sequences without the leading ESC. The table covers the cursor keys in normal and application mode,
// and the xterm, rxvt and Linux console variants of the other keys.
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

/** Decodes keys from chunks of input. On a slow connection, an escape sequence can be split across chunks. */
export class KeyReader {
  private pending = '';

  /**
   * Returns the keys in a chunk: ordinary characters unchanged, and special keys by name (`enter`, `escape`,
   * `up` and so on). An unknown escape sequence is returned unchanged as one key. A possibly incomplete
   * sequence at the end is buffered until more input arrives or `flush` is called.
   */
  feed(input: string): string[] {
    const text = this.pending + input;
    this.pending = UNFINISHED.exec(text)?.[0] ?? '';
    return (text.slice(0, text.length - this.pending.length).match(PARTS) ?? []).map(nameOf);
  }

  /** Whether an incomplete escape sequence is buffered. */
  get hasPending(): boolean {
    return this.pending !== '';
  }

  /**
   * Returns the buffered input as the Escape key followed by ordinary characters. Call this method when the
   * rest of a sequence has not arrived in time.
   */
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
