// A stand-in for a terminal that remembers what was printed; `columns` is the width that a tool shall
// believe.
import { PROCESS_CONTEXT } from '../../../../cli/standalone/tool';
import type { Terminal, Tool } from '../../../../cli/in-agent/command';

export interface ToolResult {
  readonly status: number;
  readonly out: string;
  readonly err: string;
}

export interface CapturedTerminal extends Terminal {
  readonly out: () => string;
  readonly err: () => string;
}

/** A terminal for a tool of that name. */
export function captureTerminal(name: string, columns?: number, rows?: number): CapturedTerminal {
  let out = '';
  let err = '';
  return {
    print: (text) => {
      out += text;
    },
    printError: (message) => {
      err += `${name}: ${message}\n`;
    },
    warn: (text) => {
      err += text;
    },
    ...PROCESS_CONTEXT,
    columns,
    rows,
    out: () => out,
    err: () => err,
  };
}

/** Runs a tool with these arguments and says what became of it. */
export async function runTool(tool: Tool, argv: readonly string[], columns?: number): Promise<ToolResult> {
  const terminal = captureTerminal(tool.name, columns);
  const status = await tool(argv, terminal);
  return { status, out: terminal.out(), err: terminal.err() };
}
