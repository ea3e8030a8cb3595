// Tests result values, refusals (expected failures with a stable code), and their exit statuses.
import {
  decodeRefusal,
  exitCodeOf,
  formatRefusal,
  isRefusalKind,
  ok,
  refusal,
  refuse,
  REFUSAL_KINDS,
  withContext,
  type Result,
} from '../../../proto/errors';
import { refusalLike } from '../../helpers/refusal-matchers';

test('a result is either a value or a refusal', () => {
  const half = (count: number): Result<number> =>
    count % 2 === 0 ? ok(count / 2) : refuse('not-tree-root', { pid: count });
  expect(half(4)).toEqual({ ok: true, value: 2 });
  expect(half(3)).toEqual({
    ok: false,
    error: refusalLike('not-tree-root', 3),
  });
});

test('omits the facts key from a refusal without facts, so that serialization preserves the refusal', () => {
  expect(Object.keys(refusal('images-truncated'))).toEqual(['kind', 'code', 'message']);
});

test.each(REFUSAL_KINDS)('maps %s to exit status 2 if the input was bad, and to 1 otherwise', (code) => {
  expect(exitCodeOf({ kind: code, message: 'no' })).toBe(code === 'bad-input' ? 2 : 1);
});

test('does not recognize unknown refusal kinds, such as those of another version', () => {
  expect(isRefusalKind('busy')).toBe(true);
  expect(isRefusalKind('toString')).toBe(false);
});

test('a refusal takes its kind and message from the table, and users see its code', () => {
  const locked = refusal('locked-by-user', { pid: 70 });
  expect(locked).toEqual(refusalLike('locked-by-user', 70, 'krgcapset --unlock --pid 70'));
  expect(formatRefusal(locked)).toBe(`${locked.message} [locked-by-user]`);
});

test('adding context keeps the code and the original message', () => {
  const cause = refusal('pid-in-use', { pid: 70 });
  expect(withContext('n2', cause)).toEqual({
    ...cause,
    message: `n2: ${cause.message}`,
    detail: cause.message,
  });
});

test('a received refusal keeps a known code and drops an unknown one', () => {
  const known = withContext('n2', refusal('pid-in-use', { pid: 70 }));
  expect(decodeRefusal(known)).toEqual(known);
  expect(decodeRefusal({ kind: 'new', code: 'toString', message: 'no' })).toEqual({
    kind: 'failed',
    message: 'no',
  });
});
