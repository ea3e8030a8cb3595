// The names of the ways to move.
import { parseRequestedMode, REQUESTED_MODES } from '../../../proto';
import { refusalLike } from '../../helpers/refusal-matchers';

test('every mode is read, and nothing means auto', () => {
  expect(REQUESTED_MODES.map((mode) => parseRequestedMode(mode))).toEqual(
    REQUESTED_MODES.map((value) => ({ ok: true, value })),
  );
  expect(parseRequestedMode('')).toEqual({ ok: true, value: 'auto' });
});

test.each(['Copy', 'live', ' auto'])('%j is refused', (text) => {
  expect(parseRequestedMode(text)).toEqual({
    ok: false,
    error: refusalLike('invalid-migration-mode', `"${text}"`),
  });
});
