// Converts between text and a task's values: formats the task's result for stdout, and parses command-line
// arguments for init(). No I/O.
import { inspect } from 'node:util';

const BIGINT_MARKER = '\u0001bigint:'; // JSON.stringify always escapes \u0001
const markedBigintPattern = /"\\u0001bigint:(-?\d+)"/g;

const jsonReplacer = (_key: string, value: unknown): unknown => {
  if (typeof value === 'bigint') return `${BIGINT_MARKER}${value}`;
  if (value instanceof Map)
    return [...value.keys()].every((key) => typeof key === 'string') ? Object.fromEntries(value) : [...value];
  if (value instanceof Set) return [...value];
  return ArrayBuffer.isView(value) && !(value instanceof DataView)
    ? Array.from(value as unknown as ArrayLike<unknown>)
    : value;
};

/**
 * Formats a task's result. Strings are unchanged, numbers and bigints become digits, objects become one line
 * of JSON, and undefined becomes ''. Other non-objects, and objects with a cycle, are formatted by
 * util.inspect.
 */
export function formatResult(result: unknown): string {
  if (result === undefined) return '';
  if (typeof result !== 'object' || result === null)
    return typeof result === 'string'
      ? result
      : typeof result === 'bigint'
        ? result.toString()
        : inspect(result);
  try {
    return JSON.stringify(result, jsonReplacer).replace(markedBigintPattern, '$1');
  } catch {
    // The result contains a cycle.
    return inspect(result, { depth: null, maxArrayLength: null, maxStringLength: null });
  }
}

/**
 * Parses a command-line argument as JSON. Returns the text unchanged if the text is not JSON, or is an
 * integer that would lose digits.
 */
export function parseArgument(text: string): unknown {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'number' && Number.isInteger(value) && !Number.isSafeInteger(value)
      ? text
      : value;
  } catch {
    return text;
  }
}
