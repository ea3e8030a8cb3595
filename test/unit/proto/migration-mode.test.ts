// Tests parsing the names of the migration modes.
import { parseRequestedMode, REQUESTED_MODES } from '../../../proto';
import { refusalLike } from '../../helpers/refusal-matchers';

test('parses every mode, and treats an empty string as auto', () => {
  expect(REQUESTED_MODES.map((mode) => parseRequestedMode(mode))).toEqual(
    REQUESTED_MODES.map((value) => ({ ok: true, value })),
  );
  expect(parseRequestedMode('')).toEqual({ ok: true, value: 'auto' });
});

test.each(['Copy', 'live', ' auto'])('rejects %j', (text) => {
  expect(parseRequestedMode(text)).toEqual({
    ok: false,
    error: refusalLike('invalid-migration-mode', `"${text}"`),
  });
});
