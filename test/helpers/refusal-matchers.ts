// Matchers that identify a refusal by its code and by the values in its message, so that tests do not depend
// on the wording. List the values (PID, path, node) in the order in which the message contains them.
import type { RefusalCode } from '../../proto/errors';
import { REFUSALS } from '../../proto/refusals/table';

type Value = string | number | RegExp;

/** A pattern for one value. A value that starts or ends with a digit never matches inside a longer number. */
function patternOf(value: Value): string {
  if (value instanceof RegExp) return `(?:${value.source})`;
  const text = String(value);
  const escaped = text.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&');
  return `${/^\d/.test(text) ? '(?<!\\d)' : ''}${escaped}${/\d$/.test(text) ? '(?!\\d)' : ''}`;
}

function inOrder(values: readonly Value[]): string {
  return values.map(patternOf).join('.*');
}

/** Matches a `Refusal` object, in `toEqual` or `toMatchObject`. */
export function refusalLike(code: RefusalCode, ...values: readonly Value[]): object {
  const message = expect.stringMatching(new RegExp(inOrder(values))) as string;
  return expect.objectContaining({ kind: REFUSALS[code].kind, code, message }) as object;
}

/** Matches any text that contains the refusal as users see it: `message [code]`. */
export function refusalText(code: RefusalCode, ...values: readonly Value[]): RegExp {
  return new RegExp(inOrder([...values, `[${code}]`]));
}

/** Matches the entire standard error of a command that printed only this refusal. */
export function refusalStderr(command: string, code: RefusalCode, ...values: readonly Value[]): RegExp {
  return new RegExp(`^${command}: .*${refusalText(code, ...values).source}\n$`);
}

/** Matches the entire output of a refused command followed by `[1]`, the exit status that the test echoes. */
export function refusalTranscript(command: string, code: RefusalCode, ...values: readonly Value[]): RegExp {
  return new RegExp(`^${command}: .*${refusalText(code, ...values).source}\n\\[1\\]$`);
}
