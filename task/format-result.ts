// The result of a task as its user wants to read it on stdout or hand it to the next program. Pure.
import { inspect } from 'node:util';

const BIGINT_MARKER = '\u0001bigint:'; // no text that JSON writes unescaped contains \u0001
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
 * Text as it is, numbers and bigints as digits, all else as a line of JSON; '' for undefined. What JSON
 * cannot say is shown as the console does.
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
    // it contains itself
    return inspect(result, { depth: null, maxArrayLength: null, maxStringLength: null });
  }
}

/**
 * A word of the command line: what reads as JSON is that value, unless digits would be lost, and all else is
 * the word itself.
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
