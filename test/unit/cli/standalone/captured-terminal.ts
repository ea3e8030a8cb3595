// Test helper: a fake terminal that records the output of a command-line tool.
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

/**
 * Creates a terminal that records standard output and standard error.
 *
 * @param name the tool's name, which prefixes error messages
 * @param columns the terminal width that the tool sees
 * @param rows the terminal height that the tool sees
 */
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

/** Runs a tool in this process, and returns the exit status and the captured output. */
export async function runTool(tool: Tool, argv: readonly string[], columns?: number): Promise<ToolResult> {
  const terminal = captureTerminal(tool.name, columns);
  const status = await tool(argv, terminal);
  return { status, out: terminal.out(), err: terminal.err() };
}
